//go:build linux

package e2e

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// SIGHUP must not terminate a server that is still starting. The config file is a named pipe, so once the test can open
// it for writing, the server has started but has not read its config yet.
func TestServerSurvivesSIGHUPDuringStartup(t *testing.T) {
	t.Parallel()
	config := filepath.Join(t.TempDir(), "pipe.yaml")
	if err := syscall.Mkfifo(config, 0o600); err != nil {
		t.Fatal(err)
	}
	p := start(t, nil, "server", "--config", config)
	var pipe *os.File
	eventually(t, "the server to read its config", func() (err error) {
		select {
		case <-p.exited:
			t.Fatalf("the server has exited: %v %s", p.cmd.ProcessState, p.stderr.String())
		default:
		}
		pipe, err = os.OpenFile(config, os.O_WRONLY|syscall.O_NONBLOCK, 0)
		return err
	})
	for range 100 {
		p.signal(syscall.SIGHUP)
	}
	fmt.Fprintln(pipe, "no_such_key: 1")
	pipe.Close()
	if code := p.exitCode(); code != cli.ExitConfig {
		t.Errorf("the server exited with %d (%v), want %d for its invalid config: %s", code, p.cmd.ProcessState, cli.ExitConfig, p.stderr.String())
	}
}

// If a server is started with SIGHUP ignored, as nohup does, then no SIGHUP may terminate it, however early the signal arrives.
func TestServerStartedWithSIGHUPIgnoredIsNeverKilledByIt(t *testing.T) {
	t.Parallel()
	config := writeTempFile(t, "wrong.yaml", "no_such_key: 1\n")
	sent, servers := 0, 20
	if testing.Short() { // "make test-e2e" runs without -short, and starts all 20 servers
		servers = 5
	}
	for range servers {
		cmd := exec.Command("sh", "-c", `trap "" HUP; echo; exec "$0" server --config "$1"`, programUnderTest(t), config)
		cmd.Env = dev.WithoutSettings(os.Environ())
		out, err := cmd.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		if _, err := out.Read(make([]byte, 1)); err != nil { // the shell now ignores SIGHUP
			t.Fatal(err)
		}
		ended := make(chan error, 1)
		go func() { ended <- cmd.Wait() }()
		tick := time.NewTicker(100 * time.Microsecond)
		for alive := true; alive; {
			select {
			case <-ended:
				alive = false
			case <-tick.C:
				_ = cmd.Process.Signal(syscall.SIGHUP)
				sent++
			}
		}
		tick.Stop()
		if code := cmd.ProcessState.ExitCode(); code != cli.ExitConfig {
			t.Fatalf("after %d SIGHUP signals, the server exited with %v, want %d for its invalid config", sent, cmd.ProcessState, cli.ExitConfig)
		}
	}
	if sent < 5*servers {
		t.Errorf("only %d SIGHUP signals were sent", sent)
	}
}

// listenForReadiness opens a notification socket, as systemd does. The returned function waits for the message READY=1.
func listenForReadiness(t *testing.T) (socket string, ready func() error) {
	t.Helper()
	socket = filepath.Join(t.TempDir(), "notify")
	l, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Net: "unixgram", Name: socket})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return socket, func() error {
		told := make([]byte, 64)
		if err := l.SetReadDeadline(time.Now().Add(waitTimeout)); err != nil {
			return err
		}
		n, err := l.Read(told)
		if err == nil && string(told[:n]) != "READY=1" {
			err = fmt.Errorf("received %q", told[:n])
		}
		return err
	}
}

// systemd does not send a reload before a service has reported that it is ready. From then on, every reload must take effect.
func TestServerAndAgentNotifySystemdAndThenAcceptReloads(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withNodes(1))
	stopNode(s.Nodes[0])
	for name, args := range map[string][]string{
		"server": {"server", "--config", s.Nodes[0].Config},
		"agent":  {"agent", "--socket", filepath.Join(t.TempDir(), "s"), "--state-dir", filepath.Join(t.TempDir(), "state")},
	} {
		socket, ready := listenForReadiness(t)
		p := start(t, append(environment(s.clientEnv()), "NOTIFY_SOCKET="+socket), args...)
		if err := ready(); err != nil {
			t.Fatalf("%s: %v: %s", name, err, p.stderr.String())
		}
		p.signal(syscall.SIGHUP)
		eventually(t, name+" to reload", func() error {
			if !strings.Contains(p.stderr.String(), "config reloaded") {
				return errors.New(p.stderr.String())
			}
			return nil
		})
		p.signal(syscall.SIGTERM)
		if code := p.exitCode(); code != cli.ExitOK {
			t.Errorf("%s exited with %d", name, code)
		}
	}
}

func TestReloadAppliesNewCertificatesAndReportsWhichSettingsNeedARestart(t *testing.T) {
	t.Parallel()
	dir, ip := t.TempDir(), reserveIP(t)
	for _, args := range [][]string{{"ca", "create"}, {"cert", "create", "old", "--host", ip}, {"cert", "create", "new", "--host", ip}} {
		if code, _, stderr := run(t, nil, append(append([]string{"tls"}, args...), "--dir", dir)...); code != cli.ExitOK {
			t.Fatal(stderr)
		}
	}
	config := func(pair string, connections int) string {
		return fmt.Sprintf("name: n1\ninsecure: true\ndata_dir: %[1]s/data\napi: {bind: %[2]s}\nraft: {bind: %[3]s}\ngossip: {bind: %[4]s}\n"+
			"tls: {cert: %[1]s/%[5]s.pem, key: %[1]s/%[5]s-key.pem, ca: %[1]s/ca.pem}\nlimits: {connections: %[6]d}\n",
			dir, hostPort(ip, nodePort), hostPort(ip, nodePort+1), hostPort(ip, nodePort+2), pair, connections)
	}
	file := writeTempFile(t, "node.yaml", config("old", 100))
	socket, ready := listenForReadiness(t)
	p := start(t, []string{"NOTIFY_SOCKET=" + socket}, "server", "--config", file)
	if err := ready(); err != nil {
		t.Fatalf("%v: %s", err, p.stderr.String())
	}
	if err := os.WriteFile(file, []byte(config("new", 200)), 0o600); err != nil {
		t.Fatal(err)
	}
	p.signal(syscall.SIGHUP)
	eventually(t, "the server to reload", func() error {
		if log := p.stderr.String(); !strings.Contains(log, "config reloaded") {
			return errors.New(log)
		}
		return nil
	})
	if log := p.stderr.String(); !strings.Contains(log, "restart of this node: keys=limits.connections\n") {
		t.Errorf("the log must name only limits.connections as requiring a restart: %s", log)
	}
	conn, err := tls.Dial("tcp", hostPort(ip, nodePort), &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if shown, want := conn.ConnectionState().PeerCertificates[0], certs.ReadCertificates(dir + "/new.pem")[0]; !shown.Equal(want) {
		t.Errorf("the server presents the certificate of %s", shown.Subject)
	}
}

func TestSIGHUPReloadsTrustedKeysAndLogLevel(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withNodes(1), withFeatures(briefSeat))
	signer, verifier, err := license.GenerateKey("zenith")
	if err != nil {
		t.Fatal(err)
	}
	signed, err := license.Sign(dev.SampleLicense("z-1", "zenith", []dev.SampleFeature{{Name: "zoom", Version: "1.0", Count: 1, Profile: "ci", Borrow: ""}}, time.Now()), signer)
	if err != nil {
		t.Fatal(err)
	}
	file := writeTempFile(t, "z.lic", string(signed))
	s.mustExit(t, 77, "license", "apply", file)

	node := s.Nodes[0]
	valid := readAll(t, node.Config)
	write := func(text []byte) {
		if err := os.WriteFile(node.Config, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	logged := func(want string) {
		eventually(t, want+" in the log", func() error {
			data, err := os.ReadFile(node.LogPath())
			if err == nil && !strings.Contains(string(data), want) {
				err = fmt.Errorf("not yet in %s", filepath.Base(node.LogPath()))
			}
			return err
		})
	}
	write([]byte("nmae: typo\n"))
	node.Signal(syscall.SIGHUP)
	logged("failed to reload the config file")
	s.mustExit(t, 77, "license", "apply", file)

	write(valid)
	editNodeConfig(t, node, func(c *config.Config) { c.TrustedKeys, c.Log.Level = []string{verifier}, "debug" })
	node.Signal(syscall.SIGHUP)
	logged("config reloaded")
	s.mustSucceed(t, "license", "apply", file)
	s.mustSucceed(t, "checkout", "zoom")
	// The API logs malformed requests at debug level.
	c, err := tls.Dial("tcp", node.API, s.tlsConfig())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Write([]byte("garbage\r\n\r\n, more than a preface of HTTP/2 is long\n")); err != nil {
		t.Fatal(err)
	}
	logged("[DEBUG]")
}

func TestSIGHUPReloadsThePerTenantLimitOnConcurrentRequests(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withNodes(1), withFeatures(briefSeat))
	node := s.Nodes[0]
	editNodeConfig(t, node, func(c *config.Config) { c.Limits.InFlightOf = map[string]int{"default": 200} })
	node.Signal(syscall.SIGHUP)
	eventually(t, "the tenant to have its own in-flight limit", func() error {
		if out := s.mustSucceed(t, "tenant", "show", "default"); !strings.Contains(out, "in flight 200 (") {
			return errors.New(out)
		}
		return nil
	})
	var list pb.TenantListResponse
	mustJSON(t, s.mustSucceed(t, "tenant", "list", "-o", "json"), &list)
	if got := list.GetLimits().GetInFlight(); got != 60 {
		t.Errorf("the limit of the other tenants is %d, want 60", got)
	}
	if log, err := os.ReadFile(node.LogPath()); err != nil || strings.Contains(string(log), "restart of this node") {
		t.Errorf("the log says that a setting needs a restart: %v %s", err, log)
	}
}
