package child

import "os/exec"

// CancelWithChildren does nothing on Windows, which has no process groups to signal. On Windows, canceling a command
// does not kill its subprocesses.
func CancelWithChildren(*exec.Cmd) {}
