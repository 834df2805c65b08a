// Package child helps to run the external commands that a config file names. The package kills a canceled command's
// subprocesses and limits how much output is kept.
package child
