// Package report parses the usage report of a third-party license server, which is the output of lmstat or rlmstat, or
// a plain list. The holders of a feature always add up to the in-use count that the server states, even if some lines
// could not be parsed.
package report
