//go:build !linux

package main

import (
	"fmt"
	"io"

	"github.com/seatkeeper/seatkeeper/jepsen/checker"
)

func command(_ []string, _, stderr io.Writer) int {
	fmt.Fprintln(stderr, "jepsen: the harness requires Linux, because it uses network namespaces, mounts and cgroups")
	return checker.ExitNotConclusive
}
