//go:build unix && !linux

package seats

import (
	"net"
	"os"
)

// Without /proc, the supervisor cannot look into the command's processes.

func commandEnvironments() [][]string { return nil }

func servedByCommand(net.Conn) bool { return false }

func writeToCommandsPipe(os.FileInfo, string) {}

// closeWithSession does nothing, because the kernel revokes the terminal when the leader of its session exits.
func closeWithSession(*os.File) {}
