package notify

import "os/exec"

// cancelWithChildren ends only the command itself: Windows has no process groups to signal.
func cancelWithChildren(*exec.Cmd) {}
