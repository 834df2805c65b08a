// Package statefile remembers a session for the next run of its program, in a file that one
// process at a time may use.
package statefile
