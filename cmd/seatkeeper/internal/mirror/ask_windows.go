package mirror

import "os/exec"

// endWithChildren leaves it at the command itself: Windows cannot kill a process group.
func endWithChildren(*exec.Cmd) {}
