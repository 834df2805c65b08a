// Command seatkeeper is the whole of Seatkeeper in one binary: the server, the
// operator's and the end user's commands, and a cluster for trying things.
//
// The packages in internal have the commands; here they are only named. A cli.App holds the
// process's input, outputs and environment, so that tests run commands as functions.
package main

import (
	"context"
	"os"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/flexnet"
)

// version is set by the linker in released builds.
var version = ""

func main() {
	cli.BuiltAs = version
	reloads := cli.ReloadsFromTheStart(os.Args[1:])
	a := &cli.App{Reloads: reloads, Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr, LookupEnv: os.LookupEnv}
	os.Exit(a.RunLine(context.Background(), rootCommand(a), flexnet.LmArgs(os.Args)))
}
