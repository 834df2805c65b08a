package load

import (
	"bufio"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// system returns the kernel version, the type of the file system that holds a directory, and the total memory
// in bytes.
func system(dir string) (kernel, fileSystem string, memory uint64) {
	var u unix.Utsname
	if unix.Uname(&u) == nil {
		kernel = unix.ByteSliceToString(u.Sysname[:]) + " " + unix.ByteSliceToString(u.Release[:])
	}
	var info unix.Sysinfo_t
	if unix.Sysinfo(&info) == nil {
		memory = uint64(info.Totalram) * uint64(info.Unit)
	}
	return kernel, mountType(dir), memory
}

// CPU returns the CPU time that this process has used so far.
func CPU() time.Duration {
	var u unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// mountType returns the type of the file system that holds a directory, by finding the longest matching mount
// point.
func mountType(dir string) string {
	f, err := os.Open("/proc/self/mounts")
	if err != nil {
		return ""
	}
	defer f.Close()
	best, kind := "", ""
	for lines := bufio.NewScanner(f); lines.Scan(); {
		fields := strings.Fields(lines.Text())
		if len(fields) < 3 {
			continue
		}
		at := strings.TrimSuffix(fields[1], "/") + "/"
		if strings.HasPrefix(dir+"/", at) && len(at) >= len(best) {
			best, kind = at, fields[2]
		}
	}
	return kind
}

// Pin restricts all threads of this process to the given CPUs.
func Pin(cpus []int) error {
	var set unix.CPUSet
	for _, c := range cpus {
		set.Set(c)
	}
	return eachThread(func(tid int) error { return unix.SchedSetaffinity(tid, &set) })
}

// GiveWay gives all threads of this process idle priority (SCHED_IDLE), so that other processes preempt them as
// soon as they wake up. A high nice value would not be enough, because a thread could still finish its time
// slice of several milliseconds. Use GiveWay for background load whose own speed is not measured.
func GiveWay() error {
	return eachThread(func(tid int) error { return unix.SchedSetAttr(tid, &unix.SchedAttr{Policy: unix.SCHED_IDLE}, 0) })
}

// eachThread runs the callback for each thread of this process.
func eachThread(set func(tid int) error) error {
	// A thread created during the first pass may inherit the old setting, so a second pass is needed.
	for range 2 {
		threads, err := os.ReadDir("/proc/self/task")
		if err != nil {
			return err
		}
		for _, t := range threads {
			tid := 0
			for _, d := range t.Name() {
				tid = tid*10 + int(d-'0')
			}
			if err := set(tid); err != nil && err != unix.ESRCH {
				return err
			}
		}
	}
	return nil
}

// PinThread restricts the calling thread to the given CPUs and returns a function that removes the restriction. Call
// runtime.LockOSThread first. Processes started from the thread inherit the restriction.
func PinThread(cpus []int) (undo func(), err error) {
	var before, set unix.CPUSet
	if err := unix.SchedGetaffinity(0, &before); err != nil {
		return nil, err
	}
	for _, c := range cpus {
		set.Set(c)
	}
	if err := unix.SchedSetaffinity(0, &set); err != nil {
		return nil, err
	}
	return func() { _ = unix.SchedSetaffinity(0, &before) }, nil
}
