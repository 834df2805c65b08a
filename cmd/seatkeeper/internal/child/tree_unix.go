//go:build unix

package child

import (
	"os"
	"syscall"
)

func ownGroup() int { return syscall.Getpgrp() }

// signalProcess sends a signal and then SIGCONT, because a stopped process does not act on signals. With signal 0, it
// only resumes the process. It ignores errors, which mean that the process has exited or belongs to another user.
func signalProcess(pid int, s syscall.Signal) {
	_ = syscall.Kill(pid, s)
	_ = syscall.Kill(pid, syscall.SIGCONT)
}

func statusOf(w syscall.WaitStatus) Status {
	if w.Signaled() {
		return Status{Signal: w.Signal()}
	}
	return Status{Code: w.ExitStatus()}
}

// descendantsIn selects the descendants of this process from a process table, with parents before their children.
func descendantsIn(table []Process) []Process {
	children := map[int][]Process{}
	for _, p := range table {
		if !isOutsider(p.PID) {
			children[p.parent] = append(children[p.parent], p)
		}
	}
	found := []Process{{PID: os.Getpid()}}
	for i := 0; i < len(found); i++ {
		pid := found[i].PID
		found = append(found, children[pid]...)
		delete(children, pid) // the table is not read atomically, so a reused PID could form a cycle
	}
	return found[1:]
}
