package client

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

const envTestHost = "TEST_STATE_PATH_HOST"

// statePathOn returns the state file of the application "solver" on another host that shares this home directory. It runs
// TestStatePathIsSeparateForEachHost in a child process that has a host name of its own.
func statePathOn(t *testing.T, host string) string {
	t.Helper()
	cmd := exec.Command(os.Args[0], "-test.run=^TestStatePathIsSeparateForEachHost$")
	cmd.Env = append(os.Environ(), envTestHost+"="+host)
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWUTS,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
	}
	var out strings.Builder
	cmd.Stdout = &out
	if err := cmd.Start(); err != nil {
		t.Skipf("cannot create a namespace: %v", err)
	}
	if err := cmd.Wait(); err != nil {
		t.Fatalf("%v\n%s", err, &out)
	}
	path, _, _ := strings.Cut(out.String(), "\n")
	return path
}

func TestStatePathIsSeparateForEachHost(t *testing.T) {
	if host, isChild := os.LookupEnv(envTestHost); isChild {
		if err := syscall.Sethostname([]byte(host)); err != nil {
			t.Fatal(err)
		}
		fmt.Println(ownStatePath(t))
		return
	}

	sessions := useNewHome(t)
	seen := map[string]bool{}
	for _, host := range []string{"node.east", "node.west", "", "..", "a/b"} {
		dir := filepath.Dir(statePathOn(t, host))
		if seen[dir] || filepath.Dir(dir) != sessions {
			t.Errorf("host %q uses %s, want a directory of its own in %s", host, dir, sessions)
		}
		seen[dir] = true
	}
}

// useNewHome gives the test an empty configuration directory, and returns the directory of its state files.
func useNewHome(t *testing.T) string {
	home := t.TempDir()
	t.Setenv("XDG_CONFIG_HOME", home)
	return filepath.Join(home, "seatkeeper", "sessions")
}

func ownStatePath(t *testing.T) string {
	t.Helper()
	path, err := StatePath("solver")
	if err != nil {
		t.Fatal(err)
	}
	return path
}

func TestJobLeavesTheSessionOfAnotherHostAlone(t *testing.T) {
	for name, path := range map[string]func(t *testing.T, sessions string) string{
		"another host":       func(t *testing.T, _ string) string { return statePathOn(t, "node-b") },
		"an earlier release": func(_ *testing.T, sessions string) string { return filepath.Join(sessions, "solver.json") },
	} {
		for _, job := range []string{"", "job-2"} {
			t.Run(name+"/"+job, func(t *testing.T) {
				theirs := path(t, useNewHome(t))
				f := newFake(t, "a:1")
				_, first := f.open(t, f.config("a:1"), SessionConfig{StateFile: theirs})
				running := mustCheckout(t, first, "cad")
				first.state.Release() // a lock has no effect on other hosts

				config := SessionConfig{Application: "solver", Principal: lease.Principal{VendorDefined: job}}
				c, second := f.open(t, f.config("a:1"), config)
				own := mustCheckout(t, second, "cad").Ref()
				if err := first.Renew(t.Context()); err != nil || !running.Valid() || f.seatsInUse() != 2 {
					t.Fatalf("the first job has %v, and %d seats are in use", err, f.seatsInUse())
				}

				closeNow(c)
				_, restarted := f.open(t, f.config("a:1"), config)
				if got := mustCheckout(t, restarted, "cad").Ref(); got != own {
					t.Errorf("after a crash, the second job got %v, want %v", got, own)
				}
			})
		}
	}
}

// writeAged creates a file, and makes the file and its directory look unchanged for the given numbers of days.
func writeAged(t *testing.T, path string, fileDays, dirDays int) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for name, days := range map[string]int{path: fileDays, filepath.Dir(path): dirDays} {
		if err := os.Chtimes(name, time.Time{}, time.Now().AddDate(0, 0, -days)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestFilesOfOtherHostsAreRemovedOnlyAfter30DaysWithoutAChange(t *testing.T) {
	sessions := useNewHome(t)
	files := []struct {
		name              string
		fileDays, dirDays int
		kept              bool
	}{
		{"host-gone/solver.json", 31, 31, false},
		{"host-gone/solver.json.lock", 31, 31, false},
		{"host-busy/solver.json", 29, 31, true},
		{"host-busy/solver.json.lock", 90, 31, true},
		{"host-idle/solver.json.lock", 90, 29, true},
		{"named-by-the-user/solver.json", 90, 90, true},
		{"host-tool.json", 90, 90, true}, // from an earlier release
	}
	for _, file := range files {
		writeAged(t, filepath.Join(sessions, file.name), file.fileDays, file.dirDays)
	}

	f := newFake(t, "a:1")
	f.open(t, f.config("a:1"), SessionConfig{Application: "solver"})

	for _, file := range files {
		if _, err := os.Stat(filepath.Join(sessions, file.name)); (err == nil) != file.kept {
			t.Errorf("%s: %v, want kept=%v", file.name, err, file.kept)
		}
	}
	if _, err := os.Stat(filepath.Join(sessions, "host-gone")); err == nil {
		t.Error("the empty directory was kept")
	}
}

func TestLongJobWhoseFilesWereRemovedKeepsWorkingAndLeavesThePathToTheNextJob(t *testing.T) {
	useNewHome(t)
	f := newFake(t, "a:1")
	_, long := f.open(t, f.config("a:1"), SessionConfig{Application: "solver"})
	mustCheckout(t, long, "cad")
	if err := os.RemoveAll(filepath.Dir(ownStatePath(t))); err != nil {
		t.Fatal(err)
	}

	f.set(func() { clear(f.sessions) }) // forces a new session ID, which the job would save
	mustCheckout(t, long, "mesh")
	_, next := f.open(t, f.config("a:1"), SessionConfig{Application: "solver"})
	if err := long.Close(t.Context()); err != nil {
		t.Fatal(err)
	}

	if saved := readState(t, ownStatePath(t)).SessionID; saved != next.ID().String() {
		t.Errorf("the file holds session %s, want %s", saved, next.ID())
	}
}
