// Package report reads what a foreign licence server lists: the output of lmstat or rlmstat, or a
// plain list. Its one rule: the holders of a feature add up to the number in use that the server
// itself states, whichever lines were understood.
package report
