package agent

import (
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// peerOf returns the user and process of the connection's peer, as the kernel reports them.
func peerOf(conn *net.UnixConn) (caller, error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return caller{}, err
	}
	var cred *unix.Ucred
	var failed error
	pidfd := -1
	err = raw.Control(func(fd uintptr) {
		cred, failed = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
		if n, err := unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_PEERPIDFD); err == nil {
			pidfd = n // needs Linux 6.5; unlike a PID, a pidfd cannot come to mean another process
		}
	})
	if pidfd >= 0 {
		defer unix.Close(pidfd)
	}
	if err != nil {
		return caller{}, err
	}
	if failed != nil {
		return caller{}, os.NewSyscallError("getsockopt", failed)
	}
	c := caller{uid: int(cred.Uid)}
	if cred.Pid <= 0 {
		return c, nil // the peer is in a PID namespace that the agent cannot see
	}
	p, _, err := identify(int(cred.Pid))
	if err != nil || pidfd >= 0 && hasEnded(pidfd) {
		return c, nil // the peer has already exited, so there is no process to watch
	}
	c.process = p
	c.inner = p.PID
	if _, own := innerPID(os.Getpid()); own > 0 {
		if inner, depth := innerPID(p.PID); depth > own {
			c.inner = inner
		}
	}
	return c, nil
}

func hasEnded(pidfd int) bool {
	n, err := unix.Poll([]unix.PollFd{{Fd: int32(pidfd), Events: unix.POLLIN}}, 0)
	return err == nil && n > 0
}
