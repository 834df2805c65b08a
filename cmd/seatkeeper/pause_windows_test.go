package main

import (
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"
)

const briefProfile = "lifespan 4s grace 2s"

// eachThread makes calls such as SuspendThread for each thread of a process, and returns the previous suspend counts.
func eachThread(t *testing.T, process windows.Handle, calls ...string) (counts []int32) {
	pid, err := windows.GetProcessId(process)
	must(t, err)
	snapshot, err := windows.CreateToolhelp32Snapshot(windows.TH32CS_SNAPTHREAD, 0)
	must(t, err)
	defer windows.CloseHandle(snapshot)

	entry := windows.ThreadEntry32{Size: uint32(unsafe.Sizeof(windows.ThreadEntry32{}))}
	for err = windows.Thread32First(snapshot, &entry); err == nil; err = windows.Thread32Next(snapshot, &entry) {
		if entry.OwnerProcessID != pid {
			continue
		}
		thread, err := windows.OpenThread(windows.THREAD_SUSPEND_RESUME, false, entry.ThreadID)
		if err != nil {
			continue // the thread has exited
		}
		for _, call := range calls {
			count, _, _ := windows.NewLazySystemDLL("kernel32.dll").NewProc(call).Call(uintptr(thread))
			counts = append(counts, int32(count))
		}
		must(t, windows.CloseHandle(thread))
	}
	return counts
}

// awaitPaused waits until all threads of the job's program and helpers are suspended, or until none is.
func (j *job) awaitPaused(t *testing.T, want bool) {
	t.Helper()
	for deadline := time.Now().Add(hang); !j.isPaused(t, want); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("not all threads have the state paused=%t", want)
		}
	}
}

func (j *job) isPaused(t *testing.T, want bool) bool {
	for _, process := range append(j.helpers, j.program) {
		counts := eachThread(t, process, "SuspendThread", "ResumeThread")
		if len(counts) == 0 {
			t.Fatal("the program has exited")
		}
		for i := 0; i < len(counts); i += 2 {
			if (counts[i] > 0) != want {
				return false
			}
		}
	}
	return true
}

func TestRunPausesALauncherAndItsHelperUntilTheSeatIsBack(t *testing.T) {
	c := startNodeWith(t, briefProfile)
	j := startJob(t, c, "launcher")
	eachThread(t, j.supervisor, "SuspendThread")
	seatkeeper(t, c, "booking", "create", "other", "cad", "--for", "1h", "--wait", hang.String())
	eachThread(t, j.supervisor, "ResumeThread")
	j.awaitPaused(t, true)

	seatkeeper(t, c, "booking", "cancel", "other")
	j.awaitPaused(t, false)
}

func TestRunRespectsAResumeAfterARevocation(t *testing.T) {
	c := startNodeWith(t, briefProfile)
	j := startJob(t, c, "launcher")
	seatkeeper(t, c, "kill", "--feature", "cad")
	j.awaitPaused(t, true)

	eachThread(t, j.program, "ResumeThread") // like Resource Monitor
	j.awaitPaused(t, false)
	time.Sleep(5 * time.Second) // longer than "run" takes to react to a lost seat
	j.awaitPaused(t, false)
}

func TestNothingStaysPausedAfterTheSupervisorHasGone(t *testing.T) {
	for name, end := range map[string]func(*testing.T, windows.Handle){
		"closed console": func(t *testing.T, supervisor windows.Handle) { sendEvent(t, supervisor, windows.CTRL_CLOSE_EVENT) },
		"crash":          func(t *testing.T, supervisor windows.Handle) { must(t, windows.TerminateProcess(supervisor, 2)) },
	} {
		t.Run(name, func(t *testing.T) {
			c := startNodeWith(t, briefProfile)
			j := startJob(t, c, "launcher")
			seatkeeper(t, c, "kill", "--feature", "cad")
			j.awaitPaused(t, true)
			end(t, j.supervisor)
			j.awaitPaused(t, false)
		})
	}
}

func TestCtrlCEndsAPausedProgram(t *testing.T) {
	c := startNodeWith(t, briefProfile)
	j := startJob(t, c, "console")
	seatkeeper(t, c, "kill", "--feature", "cad")
	j.awaitPaused(t, true)
	j.interrupt(t)
	j.wantEndAndRelease(t, c)
}
