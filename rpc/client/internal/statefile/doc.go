// Package statefile saves a session's credentials in a file, so that the next run of the program can resume the
// session. Only one process at a time can use the state file.
package statefile
