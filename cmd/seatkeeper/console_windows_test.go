package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/windows"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
)

// hang is how long a test waits before it assumes that a process will never exit.
const hang = time.Minute

// actAsProgram prints the IDs of its helper, if any, of itself and of its parent, and runs until its input is closed.
func actAsProgram(kind string) {
	switch kind {
	case "interactive":
		signal.Notify(make(chan os.Signal, 1), os.Interrupt)
	case "launcher":
		helper := exec.Command(self(), "test-program", "helper")
		if helper.Start() != nil {
			return
		}
		fmt.Print(helper.Process.Pid, " ")
	case "helper":
		time.Sleep(2 * hang)
		return
	}
	fmt.Println(os.Getpid(), os.Getppid())
	_, _ = io.Copy(io.Discard, os.Stdin)
}

// job is a running "seatkeeper run".
type job struct {
	cmd                      *exec.Cmd
	input                    io.Closer
	run, supervisor, program windows.Handle
	helpers                  []windows.Handle
}

func startJob(t *testing.T, c *dev.Cluster, kind string, flags ...string) *job {
	args := append(append([]string{"run", "cad"}, flags...), "--", self(), "test-program", kind)
	cmd := command(c, args...)
	input, err := cmd.StdinPipe()
	must(t, err)
	output, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())

	line, err := bufio.NewReader(output).ReadString('\n')
	must(t, err)
	var processes []windows.Handle
	for _, word := range slices.Backward(strings.Fields(line)) {
		pid, err := strconv.Atoi(word)
		must(t, err)
		processes = append(processes, openProcess(t, pid))
	}
	return &job{cmd: cmd, input: input, run: openProcess(t, cmd.Process.Pid), supervisor: processes[0], program: processes[1], helpers: processes[2:]}
}

// openProcess returns the handle of a process, which is terminated at the end of the test.
func openProcess(t *testing.T, pid int) windows.Handle {
	process, err := windows.OpenProcess(windows.PROCESS_ALL_ACCESS|windows.SYNCHRONIZE, false, uint32(pid))
	must(t, err)
	t.Cleanup(func() {
		_ = windows.TerminateProcess(process, 1) // fails if it has exited
		_ = windows.CloseHandle(process)
	})
	return process
}

// sendEvent delivers a console event as Windows does, in a new thread of the process. GenerateConsoleCtrlEvent cannot
// close a console, and would also reach the test.
func sendEvent(t *testing.T, process windows.Handle, event uintptr) {
	routine := windows.NewLazySystemDLL("kernelbase.dll").NewProc("CtrlRoutine")
	create := windows.NewLazySystemDLL("kernel32.dll").NewProc("CreateRemoteThread")
	thread, _, err := create.Call(uintptr(process), 0, 0, routine.Addr(), event, 0, 0)
	if thread == 0 {
		t.Fatal(err)
	}
	must(t, windows.CloseHandle(windows.Handle(thread)))
}

// interrupt sends Ctrl-Break, which Go treats like Ctrl-C. A test may inherit the setting that ignores Ctrl-C.
func (j *job) interrupt(t *testing.T) {
	for _, process := range []windows.Handle{j.program, j.supervisor, j.run} {
		sendEvent(t, process, windows.CTRL_BREAK_EVENT)
	}
}

func exitsWithin(t *testing.T, process windows.Handle, limit time.Duration) bool {
	event, err := windows.WaitForSingleObject(process, uint32(limit.Milliseconds()))
	must(t, err)
	return event == windows.WAIT_OBJECT_0
}

func (j *job) wantEndAndRelease(t *testing.T, c *dev.Cluster) {
	t.Helper()
	if !exitsWithin(t, j.program, hang) || !exitsWithin(t, j.supervisor, hang) {
		t.Fatal("the job is still running")
	}
	if free := strings.TrimSpace(seatkeeper(t, c, "free", "cad")); free != "1" {
		t.Errorf("%s seats are free, want 1", free)
	}
}

func TestProgramThatHandlesCtrlCSurvivesKillAfter(t *testing.T) {
	j := startJob(t, startNode(t), "interactive", "--kill-after", "100ms")
	j.interrupt(t)
	if exitsWithin(t, j.program, 2*time.Second) {
		t.Fatal("the program was killed")
	}
	must(t, j.input.Close())
	must(t, j.cmd.Wait())
}

func TestKillAfterKillsTheHelpersOfAProgramThatDiesOfCtrlC(t *testing.T) {
	c := startNode(t)
	j := startJob(t, c, "launcher", "--kill-after", "100ms")
	sendEvent(t, j.supervisor, windows.CTRL_BREAK_EVENT)
	time.Sleep(time.Second) // the program cleans up; if it exited first, the signal would go to the helpers anyway
	must(t, windows.TerminateProcess(j.program, uint32(windows.STATUS_CONTROL_C_EXIT)))
	j.wantEndAndRelease(t, c)
}

func TestClosingTheConsoleTerminatesAGraphicalProgramIfSeatsAreEnforced(t *testing.T) {
	c := startNode(t)
	j := startJob(t, c, "graphical", "--on-lost", "term")
	sendEvent(t, j.supervisor, windows.CTRL_CLOSE_EVENT) // a graphical program gets no event, and "run" gets it later
	j.wantEndAndRelease(t, c)
}

func TestClosingTheConsoleLeavesAGraphicalProgramRunningByDefault(t *testing.T) {
	for _, first := range []string{"supervisor", "run"} {
		t.Run(first+" first", func(t *testing.T) {
			j := startJob(t, startNode(t), "graphical", "--kill-after", "100ms")
			sendEvent(t, map[string]windows.Handle{"supervisor": j.supervisor, "run": j.run}[first], windows.CTRL_CLOSE_EVENT)
			if exitsWithin(t, j.program, 2*time.Second) {
				t.Error("the program was terminated")
			}
		})
	}
}
