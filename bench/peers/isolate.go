package main

import (
	"context"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// isolate changes cmd to run in a new network namespace, so that its loopback interface carries no other traffic. The
// self argument is the path of this program. Isolation needs no privileges, but the kernel must allow user namespaces.
func isolate(cmd *exec.Cmd, self string) {
	cmd.Args = append([]string{self, "with-loopback", cmd.Path}, cmd.Args[1:]...)
	cmd.Path = self
	same := func(id int) []syscall.SysProcIDMap {
		return []syscall.SysProcIDMap{{ContainerID: id, HostID: id, Size: 1}}
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER | syscall.CLONE_NEWNET,
		UidMappings: same(os.Getuid()), GidMappings: same(os.Getgid()), AmbientCaps: []uintptr{unix.CAP_NET_ADMIN}}
}

// canIsolate reports whether isolate works on this machine.
func canIsolate(ctx context.Context, self string) bool {
	cmd := exec.CommandContext(ctx, "true")
	isolate(cmd, self)
	return cmd.Run() == nil
}

// withLoopback enables the loopback interface of a new network namespace, and replaces this process with a command.
func withLoopback(_ context.Context, args []string) error {
	if len(args) == 0 {
		return errUsage
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	lo, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	lo.SetUint16(unix.IFF_UP | unix.IFF_LOOPBACK)
	if err := unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, lo); err != nil {
		return err
	}
	return syscall.Exec(args[0], args, os.Environ())
}
