package seats

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/child"
)

// commandEnvironments returns the environments of the command's processes, because a launcher may choose the display.
func commandEnvironments() (all [][]string) {
	for _, p := range child.Descendants() {
		env, _ := os.ReadFile(fmt.Sprintf("/proc/%d/environ", p.PID))
		all = append(all, strings.Split(string(env), "\x00"))
	}
	return all
}

// servedByCommand reports whether the command has started a display itself, as xvfb-run does. Nobody looks at such a display.
func servedByCommand(display net.Conn) (served bool) {
	raw, err := display.(syscall.Conn).SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) {
		peer, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
		served = err == nil && slices.ContainsFunc(child.Descendants(), func(p child.Process) bool { return p.PID == int(peer.Pid) })
	})
	return served
}

// closeWithSession closes a terminal when the leader of this process's session has exited. The program at the other end of a
// pseudo-terminal would otherwise keep waiting for the end of the output.
func closeWithSession(tty *os.File) {
	session, _ := unix.Getsid(0)
	leader, err := unix.PidfdOpen(session, 0)
	if err != nil {
		return
	}

	go func() {
		defer unix.Close(leader)
		defer tty.Close()
		for exited := []unix.PollFd{{Fd: int32(leader), Events: unix.POLLIN}}; ; {
			if _, err := unix.Poll(exited, -1); !errors.Is(err, unix.EINTR) {
				return
			}
		}
	}()
}

// writeToCommandsPipe writes to a pipe that the supervisor has closed, if one of the command's processes still has it as stderr.
func writeToCommandsPipe(pipe os.FileInfo, text string) {
	for _, p := range child.Descendants() {
		path := fmt.Sprintf("/proc/%d/fd/2", p.PID)
		if info, err := os.Stat(path); err != nil || !os.SameFile(info, pipe) {
			continue
		}
		if f, err := os.OpenFile(path, os.O_WRONLY|syscall.O_NONBLOCK, 0); err == nil {
			fmt.Fprint(f, text)
			f.Close()
			return
		}
	}
}
