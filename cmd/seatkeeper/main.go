// Command seatkeeper is the Seatkeeper server and its command-line client in one binary.
//
// The package internal/root assembles the commands. Each group of commands is implemented in a separate package under
// internal.
package main

import (
	"os"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/root"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/seats"
)

// The Makefile has the linker set these values, with flags such as -X main.version=v1.2.3.
var version, commitDate string

func main() {
	seats.SuperviseIfAsked()
	cli.CommittedOn = commitDate
	os.Exit(root.Main(version))
}
