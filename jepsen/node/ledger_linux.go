package node

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/seatkeeper/seatkeeper/jepsen/disk"
	"github.com/seatkeeper/seatkeeper/jepsen/network"
)

// LedgerDir holds the Ledger file of each run. A reboot clears the directory and also removes the resources that the
// files list.
const LedgerDir = "/run/seatkeeper-jepsen"

// Ledger is a file that lists the resources of a run, so that they can be removed after a crash. A Ledger is safe for
// concurrent use.
type Ledger struct {
	mu        sync.Mutex
	path      string
	resources resources
}

// resources is the content of a Ledger.
type resources struct {
	Harness    Process   `json:"harness"`
	Namespaces []string  `json:"namespaces,omitempty"`
	Mounts     []string  `json:"mounts,omitempty"`
	Cgroups    []string  `json:"cgroups,omitempty"`
	Processes  []Process `json:"processes,omitempty"`
}

// Process identifies a process by its PID and start time, because a PID alone can be reused.
type Process struct {
	PID   int    `json:"pid"`
	Start uint64 `json:"start"` // clock ticks since boot, from /proc/PID/stat
}

// ProcessOf reads the start time of a process.
func ProcessOf(pid int) (Process, error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return Process{}, err
	}
	// The process name is in parentheses, and may itself contain spaces and parentheses.
	rest := string(data)[strings.LastIndexByte(string(data), ')')+1:]
	fields := strings.Fields(rest)
	const startTime = 22 - 3 // starttime is field 22, and the first field after the name is field 3
	if len(fields) <= startTime {
		return Process{}, fmt.Errorf("/proc/%d/stat: too short", pid)
	}
	start, err := strconv.ParseUint(fields[startTime], 10, 64)
	return Process{pid, start}, err
}

// Alive reports whether the same process still exists.
func (p Process) Alive() bool {
	now, err := ProcessOf(p.PID)
	return err == nil && now.Start == p.Start
}

// OpenLedger creates the file that lists the resources of a run.
func OpenLedger(run string) (*Ledger, error) {
	if err := os.MkdirAll(LedgerDir, 0o700); err != nil {
		return nil, err
	}
	self, err := ProcessOf(os.Getpid())
	if err != nil {
		return nil, err
	}
	l := &Ledger{path: filepath.Join(LedgerDir, run+".json"), resources: resources{Harness: self}}
	if _, err := os.Stat(l.path); err == nil {
		return nil, fmt.Errorf("%s: an earlier run with this name was not cleaned up; run make jepsen-clean", l.path)
	}
	return l, l.save()
}

func (l *Ledger) save() error {
	data, err := json.MarshalIndent(l.resources, "", "  ")
	if err != nil {
		return err
	}
	if err := os.WriteFile(l.path+".tmp", data, 0o600); err != nil {
		return err
	}
	return os.Rename(l.path+".tmp", l.path)
}

// note lets the callback add a resource to the list, and then saves the list to disk.
func (l *Ledger) note(add func(*resources)) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	add(&l.resources)
	return l.save()
}

func (l *Ledger) process(pid int) error {
	p, err := ProcessOf(pid)
	if err != nil {
		return err
	}
	return l.note(func(m *resources) {
		m.Processes = slices.DeleteFunc(m.Processes, func(p Process) bool { return !p.Alive() })
		m.Processes = append(m.Processes, p)
	})
}

// Clean removes all resources that the run has recorded, and then deletes the Ledger file. Clean is also used at the
// normal end of a run.
func (l *Ledger) Clean() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	err := l.resources.undo()
	if err == nil {
		err = os.Remove(l.path)
	}
	return err
}

// CleanAll cleans up every run whose harness is no longer running, and returns the names of those runs.
func CleanAll() (cleaned []string, err error) {
	files, err := filepath.Glob(filepath.Join(LedgerDir, "*.json"))
	for _, path := range files {
		data, readErr := os.ReadFile(path)
		var m resources
		if readErr == nil {
			readErr = json.Unmarshal(data, &m)
		}
		if readErr != nil {
			err = errors.Join(err, readErr)
			continue
		}
		if running(m.Harness) {
			continue
		}
		l := &Ledger{path: path, resources: m}
		if e := l.Clean(); e != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", path, e))
			continue
		}
		cleaned = append(cleaned, strings.TrimSuffix(filepath.Base(path), ".json"))
	}
	return cleaned, err
}

// exitWait is how long killed processes may take to exit.
const exitWait = 10 * time.Second

func (m *resources) undo() error {
	var errs []error
	for _, g := range m.Cgroups { // a frozen process cannot die
		thaw(g)
	}
	for _, p := range m.Processes {
		if p.Alive() {
			_ = syscall.Kill(p.PID, syscall.SIGKILL)
		}
	}
	for _, path := range m.Mounts {
		// A process that is blocked on a dead FUSE mount cannot exit. A forced unmount makes the process's blocked file
		// operations fail.
		_ = unix.Unmount(path, unix.MNT_FORCE)
	}
	for end := time.Now().Add(exitWait); slices.ContainsFunc(m.Processes, running); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			errs = append(errs, fmt.Errorf("a killed process did not exit: %v", m.Processes))
			break
		}
	}
	for _, path := range m.Mounts {
		for disk.IsMounted(path) {
			if err := unix.Unmount(path, unix.MNT_DETACH); err != nil {
				errs = append(errs, fmt.Errorf("unmount %s: %w", path, err))
				break
			}
		}
		if err := disk.SetImmutable(path, false); err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	for _, name := range m.Namespaces {
		errs = append(errs, network.DeleteNamespace(name))
	}
	// Remove longer paths first, because a cgroup can be removed only after its children.
	slices.SortFunc(m.Cgroups, func(a, b string) int { return cmp.Or(cmp.Compare(len(b), len(a)), cmp.Compare(a, b)) })
	for _, g := range slices.Compact(m.Cgroups) {
		errs = append(errs, removeGroup(g))
	}
	return errors.Join(errs...)
}

// running is like Alive, but returns false for a zombie process.
func running(p Process) bool {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.PID))
	return err == nil && p.Alive() && !strings.Contains(string(data), ") Z ")
}
