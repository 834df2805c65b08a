package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// errNoProcess is returned for a process that does not exist or has exited.
var errNoProcess = errors.New("there is no such process")

// bootID returns the kernel's boot ID, which distinguishes process start times from different boots.
var bootID = sync.OnceValue(func() string {
	data, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(data))
})

// identify returns the identity and the user ID of a running process. The start time is in clock ticks since
// boot.
func identify(pid int) (process, int, error) {
	dir := "/proc/" + strconv.Itoa(pid)
	info, err := os.Stat(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return process{}, 0, errNoProcess
	}
	if err != nil {
		return process{}, 0, err
	}
	data, err := os.ReadFile(dir + "/stat")
	if err != nil {
		return process{}, 0, errNoProcess
	}
	// The command name can contain spaces and parentheses, so parse from the last ")". The fields after the command
	// name start with the state (field 3) and include the start time (field 22).
	_, rest, _ := cutLast(string(data), ")")
	fields := strings.Fields(rest)
	if len(fields) < 20 {
		return process{}, 0, fmt.Errorf("cannot parse %s/stat", dir)
	}
	// A process whose main thread has exited appears as a zombie, but is still running if it has other
	// threads. Field 20 is the thread count.
	exited := fields[0] == "Z" || fields[0] == "X"
	if exited && (fields[17] == "0" || fields[17] == "1") {
		return process{}, 0, errNoProcess
	}
	uid := noUID
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		uid = int(st.Uid)
	}
	return process{PID: pid, Start: bootID() + "/" + fields[19]}, uid, nil
}

func cutLast(s, sep string) (before, after string, found bool) {
	if i := strings.LastIndex(s, sep); i >= 0 {
		return s[:i], s[i+len(sep):], true
	}
	return s, "", false
}

// ended waits until the process exits, or returns ctx's error when ctx is done. It uses a pidfd to learn of
// the exit immediately, and falls back to polling if pidfds are unavailable.
func (p process) ended(ctx context.Context) error {
	fd, err := unix.PidfdOpen(p.PID, unix.PIDFD_NONBLOCK)
	if err != nil {
		return p.poll(ctx)
	}
	f := os.NewFile(uintptr(fd), "pidfd")
	defer f.Close()
	// The PID may have been reused before the pidfd was opened, so check the start time again.
	if !p.alive() {
		return nil
	}
	raw, err := f.SyscallConn()
	if err != nil {
		return p.poll(ctx)
	}
	stop := context.AfterFunc(ctx, func() { _ = f.Close() })
	defer stop()
	err = raw.Read(func(fd uintptr) bool {
		fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		n, err := unix.Poll(fds, 0)
		return n > 0 || err != nil && !errors.Is(err, unix.EINTR)
	})
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil || p.alive() {
		return p.poll(ctx) // the pidfd did not report the exit reliably
	}
	return nil
}

// innerPID returns the PID of a process as seen inside its PID namespace. The second result is the nesting depth of
// that namespace.
func innerPID(pid int) (inner, depth int) {
	data, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status")
	if err != nil {
		return pid, 0
	}
	for line := range strings.Lines(string(data)) {
		if rest, ok := strings.CutPrefix(line, "NSpid:"); ok {
			f := strings.Fields(rest)
			if n, err := strconv.Atoi(f[len(f)-1]); err == nil {
				return n, len(f)
			}
		}
	}
	return pid, 0
}
