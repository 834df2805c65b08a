package child

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// supervisorName is the process name of a process that follows a Tree. The kernel allows 15 bytes.
const supervisorName = "seatkeeper-hold"

// treeSystem is empty on Linux. This process is a subreaper, so the kernel makes it the parent of every orphaned
// descendant, even of one that has called setsid.
type treeSystem struct{}

func (t *Tree) start(cmd *exec.Cmd) error {
	// This fails only in some emulators and sandboxes. The command must still run there, although its orphans escape.
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		fmt.Fprintf(cmd.Stderr, "seatkeeper: this system cannot track processes whose parent has exited: PR_SET_CHILD_SUBREAPER: %v\n", err)
	}
	_ = os.WriteFile("/proc/self/comm", []byte(supervisorName), 0)
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // Pdeathsig fires when the thread that started the child exits
		err := cmd.Start()
		started <- err
		if err == nil {
			t.reap(cmd.Process.Pid)
		}
	}()
	return <-started
}

// reap waits for all children of this process, until none is left.
func (t *Tree) reap(command int) {
	defer close(t.Empty)
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WALL, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case err != nil:
			return
		case pid == command:
			t.Status, command = statusOf(status), 0
			close(t.Exited)
		}
	}
}

// hasOwnProc reports whether /proc is mounted. The numbers in that of another PID namespace would name the wrong processes.
func hasOwnProc() bool {
	self, _ := os.Readlink("/proc/self")
	return self == strconv.Itoa(os.Getpid())
}

// Descendants lists the members of this process's Tree. Any goroutine may call it.
func Descendants() []Process { return new(treeSystem).walk() }

// walk is like descendants, but its cost does not depend on the host's other processes, so it can run many times a second.
// It can miss the child of a running process, but not that of a stopped one.
func (s *treeSystem) walk() []Process {
	self := os.Getpid()
	if _, err := os.Stat(fmt.Sprintf("/proc/self/task/%d/children", self)); err != nil || !hasOwnProc() {
		return s.descendants() // that file is an option of the kernel
	}

	pids := childrenOf(self)
	for i := 0; i < len(pids); i++ {
		pids = append(pids, childrenOf(pids[i])...)
	}
	return descendantsIn(s.lookUp(pids))
}

// childrenOf returns the children of all threads of a process.
func childrenOf(pid int) (children []int) {
	dir := fmt.Sprintf("/proc/%d/task/", pid)
	threads, _ := os.ReadDir(dir)
	for _, thread := range threads {
		list, _ := os.ReadFile(dir + thread.Name() + "/children")
		for field := range strings.FieldsSeq(string(list)) {
			child, _ := strconv.Atoi(field)
			children = append(children, child)
		}
	}
	return children
}

func isTraced(p Process) bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.PID))
	_, tracer, found := strings.Cut(string(status), "\nTracerPid:\t")
	return found && !strings.HasPrefix(tracer, "0")
}

func (s *treeSystem) descendants() []Process {
	if !hasOwnProc() {
		return nil
	}
	entries, _ := os.ReadDir("/proc")
	var pids []int
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			pids = append(pids, pid)
		}
	}
	return descendantsIn(s.lookUp(pids))
}

// lookUp returns those of the processes that exist.
func (*treeSystem) lookUp(pids []int) (found []Process) {
	for _, pid := range pids {
		if p, ok := readProcess(pid); ok {
			found = append(found, p)
		}
	}
	return found
}

// readProcess parses /proc/PID/stat, which begins with "PID (NAME) STATE PARENT GROUP". The name may contain spaces and
// parentheses.
func readProcess(pid int) (p Process, ok bool) {
	data, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	stat := string(data)
	left, right := strings.IndexByte(stat, '('), strings.LastIndexByte(stat, ')')
	if left < 0 || right < left {
		return p, false // the process has exited
	}
	_, err := fmt.Sscan(stat[right+1:], &p.state, &p.parent, &p.group)
	p.PID = pid
	p.Name = stat[left+1 : right]
	p.zombie, p.stopped = p.state == "Z", p.state == "T"
	p.Supervisor = p.Name == supervisorName
	return p, err == nil
}
