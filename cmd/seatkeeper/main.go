// Command seatkeeper is the Seatkeeper server and its command-line client in one binary.
//
// The command tree is in internal/root. Each group of commands has its own package in internal.
package main

import (
	"os"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/root"
)

// version is set by the linker in release builds: -X main.version=v1.2.3.
var version = ""

func main() {
	os.Exit(root.Main(version))
}
