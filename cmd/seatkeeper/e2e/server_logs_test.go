//go:build linux

package e2e

import (
	"bufio"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestCheckoutsContinueWhileNobodyReadsTheLeadersLog(t *testing.T) {
	skipIfShort(t)
	s := startCluster(t, withFeatures(unsharedFeature("cad", 100, longGraceProfile)))
	n := s.follower(t)
	stopNode(n)
	mustExec(t, "rm", n.LogPath())
	mustExec(t, "mkfifo", n.LogPath())
	pipe, err := syscall.Open(n.LogPath(), syscall.O_RDWR|syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		syscall.Close(pipe)
		os.Remove(n.LogPath()) // the fixture would block when it reads the log
	})
	s.startAsLeader(t, n)
	for err == nil {
		_, err = syscall.Write(pipe, []byte{'\n'})
	}
	if !errors.Is(err, syscall.EAGAIN) {
		t.Fatal(err)
	}

	// Raft's main loop logs a follower that has been silent for longer than the Raft timeout.
	follower := s.follower(t)
	stopNode(follower)
	elapse(t, 3*time.Second)
	s.awaitCheckout(t)

	n.Signal(cli.TerminateSignal)
	eventually(t, "the leader to exit", func() error {
		if !dev.IsClosed(n.Exited) {
			return errNotYet
		}
		return nil
	})
}

func TestCheckoutsResumeIfTheLeadersDataAndLogAreFrozen(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("needs root to mount a file system")
	}
	s := startCluster(t, withFeatures(unsharedFeature("cad", 100, longGraceProfile)))
	n := s.follower(t)
	stopNode(n)
	disk := mountLoopDisk(t)
	mustExec(t, "cp", "-a", n.Dir+"/.", disk)
	mustExec(t, "mount", "--bind", disk, n.Dir)
	t.Cleanup(func() { mustExec(t, "umount", "--lazy", n.Dir) })
	mustExec(t, "ln", "-sf", filepath.Join(disk, "server.log"), n.LogPath())
	s.startAsLeader(t, n)

	thaw := freeze(t, disk)
	s.awaitCheckout(t, withoutNode(s.Nodes, n)...)
	eventually(t, "the former leader to exit", func() error {
		if status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.PID())); err == nil && !isExiting(string(status)) {
			return errors.New(string(status))
		}
		return nil
	})
	thaw()
	<-n.Exited
	if code := n.Cmd.ProcessState.ExitCode(); code != cli.ExitError1 {
		t.Errorf("the former leader exited with %d", code)
	}
}

// isExiting reports whether a process has called exit, given its status in /proc. It cannot be reaped while one of its
// threads waits for the disk. The main thread has then ended or, if it is one of those, has a pending SIGKILL.
func isExiting(status string) bool {
	if strings.Contains(status, "State:\tZ") {
		return true
	}
	_, signals, _ := strings.Cut(status, "SigPnd:\t")
	var pending uint64
	_, err := fmt.Sscanf(signals, "%x", &pending)
	return err == nil && pending&(1<<(syscall.SIGKILL-1)) != 0
}

// startAsLeader starts a stopped node and transfers leadership to it.
func (s *testCluster) startAsLeader(t *testing.T, n *dev.Node) {
	t.Helper()
	startNode(t, n)
	eventually(t, n.Name+" to lead", func() error {
		if s.leader(t) == n {
			return nil
		}
		_, _, stderr := s.cli(t, "operator", "raft", "transfer-leader", n.Name)
		return errors.New(stderr)
	})
}

// awaitCheckout waits until a new client, which starts at the given nodes, gets a seat.
func (s *testCluster) awaitCheckout(t *testing.T, nodes ...*dev.Node) {
	t.Helper()
	eventually(t, "a checkout", func() error {
		if code, _, stderr := run(t, s.clientEnv(nodes...), "checkout", "cad", "--timeout", "2s"); code != cli.ExitOK {
			return errors.New(stderr)
		}
		return nil
	})
}

// mountLoopDisk mounts a new file system for the duration of the test.
func mountLoopDisk(t *testing.T) (dir string) {
	t.Helper()
	dir, image := t.TempDir(), filepath.Join(t.TempDir(), "disk.img")
	mustExec(t, "truncate", "--size", "8G", image) // sparse, and large enough not to count as nearly full
	mustExec(t, "mkfs.ext4", "-q", "-J", "size=4", "-O", "^resize_inode", "-N", "1024", image)
	if out, err := exec.Command("mount", "-o", "loop", image, dir).CombinedOutput(); err != nil {
		t.Skipf("cannot mount a loop device: %v: %s", err, out)
	}
	t.Cleanup(func() { mustExec(t, "umount", "--lazy", dir) })
	return dir
}

// freeze blocks all writes to a mounted file system. A shell thaws it when its input closes, which happens even if the
// test process is killed.
func freeze(t *testing.T, mountPoint string) (thaw func()) {
	t.Helper()
	const script = `mountpoint -q "$0" && fsfreeze --freeze "$0" || exit; trap '' PIPE; echo frozen; read _; fsfreeze --unfreeze "$0"`
	shell := exec.Command("sh", "-c", script, mountPoint)
	shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // Ctrl-C must not reach it
	in, inErr := shell.StdinPipe()
	out, outErr := shell.StdoutPipe()
	if err := errors.Join(inErr, outErr, shell.Start()); err != nil {
		t.Fatal(err)
	}
	thaw = func() {
		in.Close()
		_ = shell.Wait()
	}
	t.Cleanup(thaw)
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		t.Fatalf("cannot freeze %s: %v", mountPoint, err)
	}
	return thaw
}

func TestClosedLogEndsNoLongRunningProcess(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withNodes(1))
	// Each process logs a line before it does the work that the test waits for.
	check := func(t *testing.T, env map[string]string, works func() error, args ...string) {
		cmd, exited := startWithClosedOutput(t, env, args...)
		eventually(t, "the process to work", func() error {
			if dev.IsClosed(exited) {
				t.Fatalf("the process has exited: %v", cmd.ProcessState)
			}
			return works()
		})
		_ = cmd.Process.Signal(cli.TerminateSignal)
		if <-exited; !cmd.ProcessState.Success() {
			t.Errorf("after SIGTERM: %v", cmd.ProcessState)
		}
	}
	t.Run("agent", func(t *testing.T) {
		dir := t.TempDir()
		socket := filepath.Join(dir, "s")
		check(t, s.clientEnv(), func() error {
			resp, err := unixSocketClient(socket).Get("http://agent/livez")
			if err != nil {
				return err
			}
			return resp.Body.Close()
		}, "agent", "--socket", socket, "--state-dir", filepath.Join(dir, "state"))
	})
	t.Run("mirror", func(t *testing.T) {
		// The report command creates the file only if SIGPIPE still terminates child processes.
		proof := filepath.Join(t.TempDir(), "proof")
		script := writeTempFile(t, "report.sh", `sh -c 'kill -PIPE $$' || touch "$1"`)
		file := writeTempFile(t, "mirror.yaml", fmt.Sprintf("mirror: {name: old, command: [sh, %q, %q]}", script, proof))
		check(t, s.envWithRole(t, "mirror"), func() error {
			_, err := os.Stat(proof)
			return err
		}, "mirror", "--config", file)
	})
	t.Run("gate", func(t *testing.T) {
		var asked atomic.Bool
		kube := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			asked.Store(true)
			w.WriteHeader(http.StatusForbidden)
		}))
		defer kube.Close()
		check(t, s.envWithRole(t, "scheduler"), func() error {
			if !asked.Load() {
				return errNotYet
			}
			return nil
		}, "gate", "kubernetes", "--server", kube.URL, "--name", "test")
	})
	t.Run("server", func(t *testing.T) {
		stopNode(s.Nodes[0])
		check(t, nil, func() error {
			_, err := s.conn.Cluster.Status(t.Context(), &pb.StatusRequest{})
			return err
		}, "server", "--config", s.Nodes[0].Config)
	})
}

func TestClosedOutputEndsAShortCommand(t *testing.T) {
	cmd, exited := startWithClosedOutput(t, nil, "debug", "log", "--file", writeTempFile(t, "audit.jsonl", "{}\n"))
	if <-exited; cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGPIPE {
		t.Errorf("got %v, want SIGPIPE", cmd.ProcessState)
	}
}

// startWithClosedOutput starts seatkeeper with its stdout and stderr on a pipe that has no reader.
func startWithClosedOutput(t *testing.T, env map[string]string, args ...string) (cmd *exec.Cmd, exited chan struct{}) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	r.Close()
	defer w.Close()
	cmd = exec.CommandContext(t.Context(), programUnderTest(t), args...)
	cmd.Env = append(dev.WithoutSettings(os.Environ()), environment(env)...)
	cmd.Stdout, cmd.Stderr = w, w
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	exited = make(chan struct{})
	go func() {
		_ = cmd.Wait()
		close(exited)
	}()
	t.Cleanup(func() { <-exited })
	return cmd, exited
}
