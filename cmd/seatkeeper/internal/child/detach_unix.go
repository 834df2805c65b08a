//go:build unix

package child

import (
	"os"
	"os/exec"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// passedFD is the preferred lowest number for a descriptor that StartWithFiles passes on. The child process uses low
// numbers as scratch space between fork and exec.
const passedFD = 900

// StartWithFiles starts a command that inherits the given files, and appends their descriptors to its arguments. Unlike
// cmd.ExtraFiles, it does not displace the descriptors from 3 on that this process has inherited itself.
func StartWithFiles(cmd *exec.Cmd, files ...*os.File) error {
	for _, f := range files {
		fd, err := unix.FcntlInt(f.Fd(), unix.F_DUPFD, passedFD) // unlike f, the copy stays open across exec
		if err != nil {
			fd, err = unix.Dup(int(f.Fd())) // the limit on open files is low
		}
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		cmd.Args = append(cmd.Args, strconv.Itoa(fd))
	}
	return cmd.Start()
}

// PassedFile returns a file that StartWithFiles passed to this process. Child processes do not inherit the file.
func PassedFile(fd uintptr) *os.File {
	syscall.CloseOnExec(int(fd))
	return os.NewFile(fd, "pipe")
}

// Detach disconnects this process from its caller, so that it can keep running in the background. The process leaves
// the caller's terminal and process group. All descriptors that it has inherited are redirected to /dev/null, so that a
// reader of the caller's pipes sees their end. Only a log file stays open as stderr, because nobody waits for its end.
func Detach() {
	_, _ = unix.Setsid()
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		null, err = os.Open("/") // a minimal chroot has no /dev/null, and any file will do
	}
	if err != nil {
		return
	}
	defer null.Close()
	inherited := []int{0, 1}
	if info, err := os.Stderr.Stat(); err != nil || !info.Mode().IsRegular() {
		inherited = append(inherited, 2)
	}
	entries, _ := os.ReadDir("/dev/fd")
	for _, e := range entries {
		if fd, _ := strconv.Atoi(e.Name()); fd > 2 {
			// Go opens all of its own descriptors with close-on-exec.
			if flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0); err == nil && flags&unix.FD_CLOEXEC == 0 {
				inherited = append(inherited, fd)
			}
		}
	}
	for _, fd := range inherited {
		_ = unix.Dup2(int(null.Fd()), fd)
	}
}
