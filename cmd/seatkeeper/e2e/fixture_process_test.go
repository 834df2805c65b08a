//go:build linux

package e2e

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
)

// process is a seatkeeper child process.
type process struct {
	t      *testing.T
	cmd    *exec.Cmd
	stdout *bufio.Reader
	stderr lockedBuffer
	exited chan struct{}
}

// lockedBuffer is a buffer that a test may read while a child process's output is written to it.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// programUnderTest is the copy of this test binary that TestMain put into the PATH.
func programUnderTest(t testing.TB) string {
	t.Helper()
	binary, err := exec.LookPath("seatkeeper")
	if err != nil {
		t.Fatal(err)
	}
	return binary
}

func environment(settings map[string]string) (env []string) {
	for k, v := range settings {
		env = append(env, k+"="+v)
	}
	return env
}

// run runs a command to its end, and returns its exit code and output. It does so within this process, except for "init" and
// "join". Those close a port and bind it again, which fails if a parallel test has forked in between, because the child has a
// copy of the socket until it calls exec.
func run(t testing.TB, env map[string]string, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	if len(args) == 0 || args[0] != "init" && args[0] != "join" {
		return clitest.Run(t, env, args...)
	}
	var out, errOut strings.Builder
	cmd := exec.CommandContext(t.Context(), programUnderTest(t), args...)
	cmd.Env = append(dev.WithoutSettings(os.Environ()), environment(env)...)
	cmd.Stdout, cmd.Stderr = &out, &errOut
	if err := cmd.Run(); cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return cmd.ProcessState.ExitCode(), out.String(), errOut.String()
}

// start starts seatkeeper as a child process.
func start(t *testing.T, env []string, args ...string) *process {
	t.Helper()
	cmd := exec.Command(programUnderTest(t), args...)
	// "seatkeeper run" gets its own process group, so that signalJob can signal the whole group.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: len(args) > 0 && args[0] == "run"}
	return startProcess(t, env, cmd)
}

// startProcess starts a command, and captures its stdout and stderr.
func startProcess(t *testing.T, env []string, cmd *exec.Cmd) *process {
	t.Helper()
	p := &process{t: t, cmd: cmd, exited: make(chan struct{})}
	p.cmd.Env = append(dev.WithoutSettings(os.Environ()), env...)
	p.cmd.Stderr = &p.stderr
	out, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	p.cmd.Stdout, p.stdout = w, bufio.NewReader(out)
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	w.Close()
	go func() { _ = p.cmd.Wait(); close(p.exited) }()
	t.Cleanup(func() {
		// Send SIGTERM first, so that a dev cluster removes its data directory even if the test failed.
		p.signal(syscall.SIGTERM)
		select {
		case <-p.exited:
		case <-time.After(dev.DevStopTimeout):
			p.signal(os.Kill)
			<-p.exited
		}
		out.Close()
	})
	return p
}

// line returns the next line of the process's output.
func (p *process) line() string {
	p.t.Helper()
	line, err := p.stdout.ReadString('\n')
	if err != nil {
		p.signal(os.Kill)
		<-p.exited
		p.t.Fatalf("%v exited without printing a line: %s", p.cmd.Args, p.stderr.String())
	}
	return strings.TrimSuffix(line, "\n")
}

// waitForStderr waits until the process has written text to stderr.
func (p *process) waitForStderr(text string) {
	p.t.Helper()
	eventually(p.t, text, func() error {
		if said := p.stderr.String(); !strings.Contains(said, text) {
			return fmt.Errorf("stderr: %q", said)
		}
		return nil
	})
}

func (p *process) signal(s os.Signal) { _ = p.cmd.Process.Signal(s) }

// signalJob sends a signal to the process group of "seatkeeper run", as a shell or a scheduler does.
func (p *process) signalJob(s syscall.Signal) { _ = syscall.Kill(-p.cmd.Process.Pid, s) }

// exitSignal returns the signal that terminated the process, or -1. The process must have exited.
func (p *process) exitSignal() syscall.Signal {
	return p.cmd.ProcessState.Sys().(syscall.WaitStatus).Signal()
}

// exitCode waits until the process exits, and returns its exit code as a shell reports it.
func (p *process) exitCode() int {
	p.t.Helper()
	select {
	case <-p.exited:
		if s := p.exitSignal(); s > 0 {
			return cli.ExitSignal + int(s)
		}
		return p.cmd.ProcessState.ExitCode()
	case <-time.After(waitTimeout):
		p.t.Fatalf("%v did not exit", p.cmd.Args)
		return -1
	}
}

func mustExec(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", args, err, out)
	}
}

// openTerminal opens a pseudo-terminal. It returns a file that simulates typing when written to, and a function that makes a
// command the terminal's foreground job.
func openTerminal(t *testing.T) (keyboard *os.File, attach func(*exec.Cmd)) {
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	must(err)
	t.Cleanup(func() { keyboard.Close() })
	must(unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetUint32(int(keyboard.Fd()), unix.TIOCGPTN)
	must(err)
	tty, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	must(err)
	t.Cleanup(func() { tty.Close() })
	return keyboard, func(cmd *exec.Cmd) {
		cmd.Stdin, cmd.SysProcAttr = tty, &syscall.SysProcAttr{Setsid: true, Setctty: true}
	}
}

// buildLocks has a mutex for each program of buildOnce.
var buildLocks sync.Map

// buildOnce returns the path of a program that several tests share. Only the first test calls build, which must write that file.
func buildOnce(t *testing.T, name string, build func(path string)) string {
	t.Helper()
	stored, _ := buildLocks.LoadOrStore(name, &sync.Mutex{})
	mu := stored.(*sync.Mutex)
	mu.Lock()
	defer mu.Unlock()
	path := filepath.Join(filepath.Dir(programUnderTest(t)), "built", name) // TestMain removes the directory
	if _, err := os.Stat(path); err != nil {
		build(path)
	}
	return path
}

// goBuild runs "go build" in a directory. It uses the lowest priority, because a compiler that occupies every core
// causes elections in the clusters of other tests. The last argument is the package.
func goBuild(t *testing.T, dir string, args ...string) {
	t.Helper()
	// Fetch missing modules at the normal priority. At the lowest, a download times out on a busy machine.
	if out, err := exec.CommandContext(t.Context(), "go", "list", "-C", dir, "-f", "{{.Name}}", args[len(args)-1]).CombinedOutput(); err != nil {
		t.Fatalf("go list in %s: %v\n%s", dir, err, out)
	}
	build := exec.CommandContext(t.Context(), "nice", append([]string{"-n", "19", "go", "build", "-C", dir, "-ldflags", "-s -w"}, args...)...)
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("go build %q in %s: %v\n%s", args, dir, err, out)
	}
}
