package node

import (
	"os"
	"os/exec"
	"testing"
)

func TestProcessIsIdentifiedByPIDAndStartTime(t *testing.T) {
	self, err := ProcessOf(os.Getpid())
	if err != nil || !self.Alive() {
		t.Fatalf("%+v, %v", self, err)
	}
	if other := (Process{self.PID, self.Start + 1}); other.Alive() {
		t.Error("a process with the same PID and another start time is reported as alive")
	}
}

func TestCleanupKillsOnlyProcessesWithTheRecordedPIDAndStartTime(t *testing.T) {
	sleeper := func() (*exec.Cmd, Process) {
		t.Helper()
		cmd := exec.Command("sleep", "60")
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		p, err := ProcessOf(cmd.Process.Pid)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
		return cmd, p
	}
	_, named := sleeper()
	_, other := sleeper()
	m := resources{Processes: []Process{named, {other.PID, other.Start + 1}}}
	if err := m.undo(); err != nil {
		t.Fatal(err)
	}
	if running(named) {
		t.Error("the recorded process is still running")
	}
	if !running(other) {
		t.Error("a process was killed although only its PID matches a recorded one")
	}
}
