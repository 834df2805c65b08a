// Command jepsen runs Seatkeeper's chaos harness. See contributing/testing.md.
//
//	jepsen run      inject each fault once (needs root)
//	jepsen short    inject a fixed set of faults and a few chosen by the seed (needs root)
//	jepsen long     inject random, overlapping faults for hours (needs root)
//	jepsen mutants  verify that the checkers catch deliberate bugs (needs root)
//	jepsen replay   check a stored run again
//	jepsen can      report whether this machine can run the harness
//	jepsen clean    remove the leftovers of a crashed run (needs root)
//
// Exit codes: 0 valid, 1 invalid, 2 inconclusive.
package main

import (
	"os"
)

func main() { os.Exit(command(os.Args[1:], os.Stdout, os.Stderr)) }
