// Package child helps to run external commands. The package follows, pauses and terminates the subprocesses of a command, and
// limits how much output is kept.
package child
