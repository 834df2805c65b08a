//go:build unix

package child

import (
	"slices"
	"syscall"
	"time"
)

// stopWait limits how long Pause waits for processes to stop. One that is blocked on a file server stops only later.
const stopWait = time.Second

// Pause stops all processes. It leaves out those that are already stopped, so that Resume does not undo the pause of a
// nested tree. A process stops only after its parent has, because a shell with job control takes the terminal away
// from a child that stops.
func (t *Tree) Pause() *Pause {
	pause := &Pause{stopped: map[int]bool{}}
	signaled := map[int]bool{}
	deadline := time.Now().Add(stopWait)

	// A listing can miss a child that was forked just before its parent stopped, but the next one has it.
	for quiet, late := 0, false; quiet < 2 && !late; time.Sleep(time.Millisecond) {
		quiet++
		late = time.Now().After(deadline)
		running := map[int]bool{}
		for _, p := range t.list() {
			switch {
			case p.stopped && signaled[p.PID]:
				pause.stopped[p.PID] = true
			case p.stopped, p.zombie && signaled[p.PID]: // a zombie may still have threads
			case signaled[p.PID], running[p.parent] && !late:
				running[p.PID], quiet = true, 0
			case syscall.Kill(p.PID, syscall.SIGSTOP) == nil:
				running[p.PID], signaled[p.PID], quiet = true, true, 0
				pause.IDs = append(pause.IDs, p.PID)
			}
		}
	}

	if first := slices.IndexFunc(pause.IDs, func(pid int) bool { return pause.stopped[pid] }); len(pause.IDs) > 0 {
		pause.PID = pause.IDs[max(first, 0)]
	}
	return pause
}

// Resume continues the processes, children before their parents.
func (p *Pause) Resume() {
	for _, pid := range slices.Backward(p.IDs) {
		signalProcess(pid, 0)
	}
}

// Resumed reports whether somebody else has continued one of the processes of a pause.
func (t *Tree) Resumed(pause *Pause) bool {
	return slices.ContainsFunc(t.system.lookUp(pause.IDs), func(p Process) bool {
		return pause.stopped[p.PID] && !p.stopped && !p.zombie
	})
}
