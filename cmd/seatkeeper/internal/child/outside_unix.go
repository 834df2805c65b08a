//go:build unix

package child

import (
	"os/exec"
	"sync"
)

// outsiders holds the children of this process that are no members of its Tree.
var outsiders = struct {
	sync.Mutex
	pids map[int]bool
}{pids: map[int]bool{}}

// RunOutsideTree runs a brief command that a Tree neither lists, pauses nor signals. Tree.Empty still waits for it.
func RunOutsideTree(cmd *exec.Cmd) {
	outsiders.Lock() // before the start, so that no listing finds the process without its entry
	if cmd.Start() != nil {
		outsiders.Unlock()
		return
	}
	pid := cmd.Process.Pid
	outsiders.pids[pid] = true
	outsiders.Unlock()

	_ = cmd.Wait() // the Tree may collect the exit status first

	outsiders.Lock()
	defer outsiders.Unlock()
	delete(outsiders.pids, pid)
}

func isOutsider(pid int) bool {
	outsiders.Lock()
	defer outsiders.Unlock()
	return outsiders.pids[pid]
}
