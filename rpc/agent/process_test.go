//go:build linux

package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestProcessExitIsDetected(t *testing.T) {
	for name, wait := range map[string]func(process, context.Context) error{"kernel notification": process.ended, "polling": process.poll} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cmd := exec.Command("sleep", "600")
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			defer func() { _ = cmd.Process.Kill(); _ = cmd.Wait() }()
			p, uid, err := identify(cmd.Process.Pid)
			if err != nil || uid != os.Getuid() || !p.alive() {
				t.Fatalf("%+v of %d: %v", p, uid, err)
			}
			short, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
			defer cancel()
			if err := wait(p, short); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("waiting for a running process returned %v, want a timeout", err)
			}
			told := make(chan error, 1)
			go func() { told <- wait(p, t.Context()) }()
			// The process stays a zombie until the deferred Wait. A zombie must count as exited.
			if err := cmd.Process.Kill(); err != nil {
				t.Fatal(err)
			}
			select {
			case err := <-told:
				if err != nil || p.alive() {
					t.Errorf("after the exit: %v, alive %v", err, p.alive())
				}
			case <-time.After(testTimeout):
				t.Fatal("the exit was not detected")
			}
		})
	}
}

// If TEST_END_MAIN_THREAD is set, init turns this test binary into a process whose main thread exits while another thread
// keeps running.
func init() {
	if os.Getenv("TEST_END_MAIN_THREAD") == "" {
		return
	}
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()
	runtime.LockOSThread()
	_, _, _ = syscall.Syscall(syscall.SYS_EXIT, 0, 0, 0)
}

func TestProcessCountsAsAliveAfterItsMainThreadExits(t *testing.T) {
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), "TEST_END_MAIN_THREAD=1")
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = in.Close(); _ = cmd.Wait() }()
	eventually(t, "the main thread has exited", func() bool {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", cmd.Process.Pid))
		return err == nil && strings.Contains(string(stat), ") Z ")
	})
	if _, _, err := identify(cmd.Process.Pid); err != nil {
		t.Errorf("other threads are still running, but identify returned %v", err)
	}
}

func TestReusedPIDCountsAsADifferentProcess(t *testing.T) {
	p, _, err := identify(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	earlier := process{PID: p.PID, Start: p.Start + "0"}
	if !p.alive() || earlier.alive() {
		t.Errorf("alive is %v for this process, and %v for the same PID with another start time", p.alive(), earlier.alive())
	}
	if err := earlier.ended(t.Context()); err != nil {
		t.Errorf("waiting for a process that no longer exists: %v", err)
	}
}

func TestLimiterEnforcesTotalAndPerUserLimits(t *testing.T) {
	var g limiter
	for i, c := range []struct {
		uid  int
		want bool
	}{{1, true}, {1, true}, {1, false}, {2, true}, {2, false}} {
		if got := g.enter(c.uid, 3, 2); got != c.want {
			t.Errorf("call %d of user %d: %v, want %v", i, c.uid, got, c.want)
		}
	}
	g.leave(1)
	if !g.enter(2, 3, 2) || g.count() != 3 || g.enter(1, 3, 2) {
		t.Errorf("after one call left, the count is %d", g.count())
	}
}
