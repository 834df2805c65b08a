// Package child helps to run the external commands that a config file names. It kills their subprocesses on
// cancellation and limits how much of their output is kept.
package child
