// Package report parses the usage report of a third-party license server. A report is the output of lmstat or rlmstat,
// or a plain list. The result holds only what the report says, and anything else is left empty. The seats of a pool's
// holders always add up to the number of seats in use that the server reports, even if some lines could not be parsed.
package report
