//go:build unix && !linux

package child

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// markerFD is the lowest number for the descriptor that marks descendants. Shell scripts reuse the numbers below 10.
const markerFD = 100

// treeSystem follows a tree without a subreaper, which macOS lacks. All descendants inherit the write end of a pipe,
// and the tree is empty when the last of them has closed it. A process that closes its inherited descriptors escapes.
type treeSystem struct {
	// known holds the descendants of the last listing, so that they are still found after their parent has exited.
	known map[int]Process
}

func (t *Tree) start(cmd *exec.Cmd) error {
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	marker, err := unix.FcntlInt(w.Fd(), unix.F_DUPFD, markerFD) // unlike w, the copy stays open across exec
	w.Close()
	if err == nil {
		err = cmd.Start()
		unix.Close(marker)
	}
	if err != nil {
		r.Close()
		return err
	}
	go func() {
		defer r.Close()
		_ = cmd.Wait() // the only possible error is the exit status
		t.Status = statusOf(cmd.ProcessState.Sys().(syscall.WaitStatus))
		close(t.Exited)
		_, _ = io.Copy(io.Discard, r)
		close(t.Empty)
	}()
	return nil
}

func isTraced(p Process) bool { return strings.Contains(p.state, "X") }

func (s *treeSystem) walk() []Process { return s.descendants() }

// lookUp returns all descendants, because asking ps for fewer processes is no faster.
func (s *treeSystem) lookUp([]int) []Process { return s.descendants() }

func (s *treeSystem) descendants() []Process {
	ps := exec.Command("/bin/ps", "-A", "-o", "pid=", "-o", "ppid=", "-o", "pgid=", "-o", "state=", "-o", "comm=")
	out, err := ps.Output()
	if err != nil {
		return nil
	}
	var table []Process
	for line := range strings.Lines(string(out)) {
		f := strings.Fields(line)
		if len(f) < 5 {
			continue
		}
		p := Process{Name: filepath.Base(strings.Join(f[4:], " ")), state: f[3], zombie: f[3][0] == 'Z', stopped: f[3][0] == 'T'}
		p.PID, _ = strconv.Atoi(f[0])
		p.parent, _ = strconv.Atoi(f[1])
		p.group, _ = strconv.Atoi(f[2])
		if old, ok := s.known[p.PID]; ok && p.parent == 1 && p.group == old.group && p.Name == old.Name {
			p.parent = os.Getpid()
		}
		if p.PID > 1 && p.PID != ps.Process.Pid {
			table = append(table, p)
		}
	}
	found := descendantsIn(table)
	s.known = map[int]Process{}
	for _, p := range found {
		s.known[p.PID] = p
	}
	return found
}
