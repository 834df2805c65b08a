package child

import "os/exec"

// CancelWithChildren ends only the command itself: Windows has no process groups to signal.
func CancelWithChildren(*exec.Cmd) {}
