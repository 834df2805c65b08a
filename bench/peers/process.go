package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"time"
)

const (
	// readyTimeout is how long servers may take to become ready. stopTimeout is how long servers may take to exit
	// before they are killed.
	readyTimeout = 30 * time.Second
	stopTimeout  = 10 * time.Second
)

// process is a server process that this program started.
type process struct {
	cmd    *exec.Cmd
	log    string
	exited chan struct{}
}

// startProcess starts a server and writes its output to a log file in dir. The server is killed when this
// process exits, even after a crash.
func startProcess(dir, name, binary string, args ...string) (*process, error) {
	p := &process{cmd: exec.Command(binary, args...), log: filepath.Join(dir, name+".log"), exited: make(chan struct{})}
	log, err := os.Create(p.log)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	p.cmd.Stdout, p.cmd.Stderr = log, log
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	started := make(chan error, 1)
	go func() {
		// The kernel kills the child when the thread that started it exits, so keep this thread alive.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := p.cmd.Start()
		started <- err
		if err == nil {
			_ = p.cmd.Wait()
			close(p.exited)
		}
	}()
	return p, <-started
}

func (p *process) stop() {
	_ = p.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-p.exited:
	case <-time.After(stopTimeout):
		_ = p.cmd.Process.Kill()
		<-p.exited
	}
}

// self starts a server by running a subcommand of this program.
func self(dir, name string, args ...string) (*process, error) {
	binary, err := os.Executable()
	if err != nil {
		return nil, err
	}
	return startProcess(dir, name, binary, args...)
}

func stopAll(list []*process) {
	for _, p := range list {
		p.stop()
	}
}

// waitReady polls the check function until it succeeds, a server exits, or the timeout passes.
func waitReady(ctx context.Context, list []*process, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	for {
		err := check(ctx)
		if err == nil {
			return nil
		}
		for _, p := range list {
			select {
			case <-p.exited:
				text, _ := os.ReadFile(p.log)
				return fmt.Errorf("a server exited: %s", text[max(0, len(text)-500):])
			default:
			}
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("the servers were not ready within %s: %w", readyTimeout, err)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// freeAddresses returns n addresses of a host, with unused ports.
func freeAddresses(host string, n int) ([]string, error) {
	var list []string
	for range n {
		l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
		if err != nil {
			return nil, err
		}
		defer l.Close() // keep all listeners open until the end, so that the ports differ
		list = append(list, l.Addr().String())
	}
	return list, nil
}
