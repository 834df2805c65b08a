package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// Benchmarks use development servers, so these must have the same timer slack as the systemd service. That applies to every
// thread, including the Go runtime's monitor thread.
func TestDevServersUseSameTimerSlackAsSystemdService(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("only root may look at the timer slack of another process")
	}
	node := startCluster(t, withNodes(1)).Nodes[0] // the fixture starts its servers as "seatkeeper dev" does
	unit, err := os.ReadFile("../../../deploy/systemd/seatkeeper.service")
	if err != nil {
		t.Fatal(err)
	}
	want, err := time.ParseDuration(string(regexp.MustCompile(`TimerSlackNSec=(.*)`).FindSubmatch(unit)[1]))
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "the timer slack", func() error { return checkTimerSlack(node.PID(), want) })
}

// checkTimerSlack returns an error if a thread of a running process does not have the wanted timer slack.
func checkTimerSlack(pid int, want time.Duration) error {
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid))
	if err != nil || len(threads) < 3 {
		return fmt.Errorf("threads %v, %v", threads, err)
	}
	for _, thread := range threads {
		slack, err := os.ReadFile(filepath.Join("/proc", filepath.Base(thread), "timerslack_ns"))
		if err != nil {
			continue // the thread has exited
		}
		if got := strings.TrimSpace(string(slack)); got != fmt.Sprint(want.Nanoseconds()) {
			return fmt.Errorf("thread %s has a slack of %s ns, want %d", filepath.Base(thread), got, want.Nanoseconds())
		}
	}
	return nil
}
