package child

import "os/exec"

// CancelWithChildren does nothing on Windows, which has no process groups to signal. Canceling kills only the command
// itself.
func CancelWithChildren(*exec.Cmd) {}
