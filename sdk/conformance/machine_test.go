package conformance_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// machine is the test environment of one language's SDK: the directory in which the SDK is installed, and a cluster to use.
type machine struct {
	*cluster
	language
	folder string
}

func install(t *testing.T, l language) (folder string) {
	folder = t.TempDir()
	// Only some languages have an uninstall script.
	t.Cleanup(func() { _ = exec.Command(filepath.Join(folder, "uninstall")).Run() })
	script, err := filepath.Abs("install.sh")
	must(t, err)
	// The output goes to a file, because Wine's background server would hold a pipe open.
	log, err := os.Create(filepath.Join(folder, "install.log"))
	must(t, err)
	defer log.Close()
	cmd := exec.Command(script, l.name, l.platform)
	cmd.Dir, cmd.Stdout, cmd.Stderr = folder, log, log
	cmd.Env = append(os.Environ(), "VENDOR_KEY="+exampleKey)
	if err := cmd.Run(); err != nil {
		out, _ := os.ReadFile(log.Name())
		t.Fatalf("install.sh: %v\n%s", err, out)
	}
	return folder
}

func (m *machine) program(name string, settings ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(m.t.Context(), 2*hangTimeout)
	m.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, filepath.Join(m.folder, name))
	cmd.Env = append(environment(m.addrEnv(), "XDG_CONFIG_HOME="+m.folder), settings...)
	cmd.Dir, cmd.WaitDelay = m.folder, hangTimeout
	return cmd
}

// subtest runs a subtest on the same machine and cluster, and reports whether it passed.
func (m *machine) subtest(name string, run func(m *machine)) bool {
	parent := m.t
	defer func() { m.t = parent }()
	return parent.Run(name, func(t *testing.T) { m.t = t; run(m) })
}

// run runs a program that must succeed, and returns its output.
func (m *machine) run(name string, args ...string) string {
	m.t.Helper()
	cmd := m.program(name)
	cmd.Args = append(cmd.Args, args...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		m.t.Fatalf("%s: %v\n%s", name, err, out)
	}
	return string(out)
}

type driver struct {
	t   *testing.T
	cmd *exec.Cmd
	in  io.WriteCloser
	out *bufio.Scanner
}

// sessionOptions are the command-line arguments with which an SDK's test program opens its session.
type sessionOptions struct{ key, proxy, variant, vendorDefined, display string }

func (m *machine) start(settings ...string) *driver {
	return m.startWith(sessionOptions{key: m.VerifierKey}, settings...)
}

func (m *machine) startWith(o sessionOptions, settings ...string) *driver {
	return m.startDriver([]string{o.key, o.proxy, o.variant, o.vendorDefined, o.display}, settings...)
}

func (m *machine) startDriver(args []string, settings ...string) *driver {
	var complaints strings.Builder
	t, cmd := m.t, m.program("driver", settings...)
	cmd.Args, cmd.Stderr = append(cmd.Args, args...), &complaints
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() {
		if _ = cmd.Wait(); t.Failed() {
			t.Log("driver: ", cmd.ProcessState, "\n", complaints.String())
		}
	})
	return &driver{t, cmd, in, bufio.NewScanner(out)}
}

func (d *driver) send(line string) {
	d.t.Helper()
	_, err := fmt.Fprintln(d.in, line)
	must(d.t, err)
}

func (d *driver) read() string {
	d.t.Helper()
	if !d.out.Scan() {
		d.t.Fatal("the driver exited or hung")
	}
	return d.out.Text()
}

// expectResponse reads one line from the test program. The line must equal want, or have the form "<want>: <error message>".
func (d *driver) expectResponse(want string) string {
	d.t.Helper()
	got := d.read()
	if got != want && !strings.HasPrefix(got, want+": ") {
		d.t.Fatalf("the driver says %q, want %q", got, want)
	}
	return got
}

func (d *driver) expect(line, want string) {
	d.t.Helper()
	began := time.Now()
	d.send(line)
	if got := d.expectResponse(want); got != want {
		d.t.Logf("after %v: %s", time.Since(began).Round(time.Millisecond), got)
	}
}

func (d *driver) do(lines ...string) {
	d.t.Helper()
	for _, line := range lines {
		d.expect(line, "ok")
	}
}

func (d *driver) exit() {
	d.t.Helper()
	must(d.t, d.in.Close())
	must(d.t, d.cmd.Wait())
}

// killWith sends a signal to the test program, and checks that its exit status reports that signal.
func (d *driver) killWith(signal syscall.Signal) {
	d.t.Helper()
	must(d.t, d.cmd.Process.Signal(signal))
	d.awaitKilledBy(signal)
}

func (d *driver) awaitKilledBy(signal syscall.Signal) {
	d.t.Helper()
	_ = d.cmd.Wait()
	if status := d.cmd.ProcessState.Sys().(syscall.WaitStatus); status.Signal() != signal && status.ExitStatus() != 128+int(signal) {
		d.t.Fatalf("after %v: %v", signal, d.cmd.ProcessState)
	}
}
