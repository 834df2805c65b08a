package child

import (
	"cmp"
	"slices"
	"unsafe"

	"golang.org/x/sys/windows"
)

var (
	suspendThread = windows.NewLazySystemDLL("kernel32.dll").NewProc("SuspendThread")
	resumeThread  = windows.NewLazySystemDLL("kernel32.dll").NewProc("ResumeThread")
)

// Pause suspends all threads of all processes, and adds them to a pause. Windows counts the suspensions of a thread, so
// Resume does not undo the pause of a nested tree.
func (t *Tree) Pause(pause *Pause) {
	for before := -1; before < len(pause.IDs); { // a thread may start another one before it is suspended
		before = len(pause.IDs)
		for _, p := range threadsOf(t.list()) {
			if !slices.Contains(pause.IDs, p.id) && callOnThread(suspendThread, p.id) >= 0 {
				pause.PID = cmp.Or(pause.PID, p.process)
				pause.IDs = append(pause.IDs, p.id)
			}
		}
	}
}

// Resume resumes the threads.
func (p *Pause) Resume() {
	for _, id := range p.IDs {
		callOnThread(resumeThread, id)
	}
}

// Resume ends a pause of this tree.
func (*Tree) Resume(pause *Pause) { pause.Resume() }

// Resumed reports whether somebody else has resumed one of the threads of a pause.
func (t *Tree) Resumed(pause *Pause) bool {
	return slices.ContainsFunc(threadsOf(t.list()), func(th thread) bool {
		// Only changing the count reveals it.
		return slices.Contains(pause.IDs, th.id) && callOnThread(suspendThread, th.id) >= 0 && callOnThread(resumeThread, th.id) == 1
	})
}

// callOnThread suspends or resumes a thread. It returns the previous number of suspensions, or -1 if the call failed.
func callOnThread(call *windows.LazyProc, id int) int32 {
	handle, err := windows.OpenThread(windows.THREAD_SUSPEND_RESUME, false, uint32(id))
	if err != nil {
		return -1
	}
	defer windows.CloseHandle(handle)
	count, _, _ := call.Call(uintptr(handle))
	return int32(count)
}

type thread struct{ id, process int }

func threadsOf(processes []Process) (threads []thread) {
	snapshot, err := windows.CreateToolhelp32Snapshot(windows.TH32CS_SNAPTHREAD, 0)
	if err != nil {
		return nil
	}
	defer windows.CloseHandle(snapshot)

	entry := windows.ThreadEntry32{Size: uint32(unsafe.Sizeof(windows.ThreadEntry32{}))}
	for err = windows.Thread32First(snapshot, &entry); err == nil; err = windows.Thread32Next(snapshot, &entry) {
		if slices.ContainsFunc(processes, func(p Process) bool { return p.PID == int(entry.OwnerProcessID) }) {
			threads = append(threads, thread{int(entry.ThreadID), int(entry.OwnerProcessID)})
		}
	}
	return threads
}
