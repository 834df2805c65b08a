//go:build unix

package child

import (
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// stopWait limits how long Pause waits for processes to stop. One that is blocked on a file server stops only later.
const stopWait = time.Second

// selfStopWait is how long a parent may take after a pause to stop itself.
const selfStopWait = 200 * time.Millisecond

// Pause stops all processes, and adds them to a pause. It leaves out those that are already stopped, so that Resume does not
// undo the pause of a nested tree. A process stops only after its parent has, because a shell with job control takes the
// terminal away from a child that stops. For the same reason, the children of a parent that refuses the signal keep running.
//
// A traced process keeps running too, because its debugger would take SIGSTOP for a crash.
func (t *Tree) Pause(pause *Pause) {
	if pause.stopped == nil {
		pause.stopped, pause.parents = map[int]bool{}, map[int]bool{}
	}
	signaled := map[int]bool{}
	deadline := time.Now().Add(stopWait)

	// A listing can miss a child that was forked just before its parent stopped, but the next one has it.
	for quiet, late := 0, false; quiet < 2 && !late; time.Sleep(time.Millisecond) {
		quiet++
		late = time.Now().After(deadline)
		stopping, refusing := map[int]bool{}, map[int]bool{}
		pause.Running = nil

		processes := t.orCommand(t.system.walk())
		for _, p := range slices.Backward(processes) {
			if p.stopped && !signaled[p.PID] && !pause.adopted[p.PID] { // another process has stopped the job, as with Ctrl-Z
				delete(pause.adopted, p.parent)
			}
		}

		for _, p := range processes {
			pause.HasJobs = pause.HasJobs || p.group != ownGroup() && inOwnSession(p.PID)
			switch {
			case p.stopped && signaled[p.PID]:
				pause.stopped[p.PID] = true
			case p.stopped && !pause.adopted[p.PID], p.zombie && signaled[p.PID]: // a zombie may still have threads
			case signaled[p.PID], stopping[p.parent] && !late:
				stopping[p.PID], quiet = true, 0
			case isTraced(p):
				pause.Running = append(pause.Running, p)
			case !refusing[p.parent] && syscall.Kill(p.PID, syscall.SIGSTOP) == nil:
				stopping[p.PID], signaled[p.PID], quiet = true, true, 0
				if _, listed := pause.stopped[p.PID]; !listed {
					pause.IDs = append(pause.IDs, p.PID)
				}
				pause.stopped[p.PID], pause.parents[p.parent] = false, true
			case !p.zombie:
				refusing[p.PID] = true
				pause.Running = append(pause.Running, p)
			}
		}
	}
}

func inOwnSession(pid int) bool {
	own, _ := unix.Getsid(0)
	session, err := unix.Getsid(pid)
	return err == nil && session == own
}

// Resume continues the processes, children before their parents.
func (p *Pause) Resume() {
	for _, pid := range slices.Backward(p.IDs) {
		signalProcess(pid, 0)
	}
}

// Resume ends a pause of this tree.
func (t *Tree) Resume(pause *Pause) {
	pause.Resume()

	parents := slices.DeleteFunc(slices.Clone(pause.IDs), func(pid int) bool { return !pause.parents[pid] })
	if len(parents) == 0 {
		return
	}
	time.Sleep(selfStopWait)
	for _, p := range slices.Backward(t.system.lookUp(parents)) {
		if p.stopped && slices.Contains(parents, p.PID) {
			signalProcess(p.PID, 0)
		}
	}
}

// Resumed reports whether somebody else has continued one of the processes of a pause.
func (t *Tree) Resumed(pause *Pause) bool {
	return slices.ContainsFunc(t.system.lookUp(pause.IDs), func(p Process) bool {
		return pause.stopped[p.PID] && !p.stopped && !p.zombie
	})
}
