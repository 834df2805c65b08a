//go:build linux

package e2e

import (
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// briefSeat is a single seat of cad that expires three seconds after its last heartbeat.
var briefSeat = sampleFeature("cad", 1, lease.Profile{Lifespan: 2 * time.Second, Grace: time.Second})

func TestRunReportsLostSeatAndAppliesOnLostAction(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withNodes(1), withFeatures(briefSeat))
	// The shell would report on stderr that SIGTERM has also reached its sleep command.
	script := `exec 2>/dev/null; trap "exit 43" TERM; echo up; while :; do sleep 0.02; done`
	for onLost, wantCode := range map[string]int{"term": 43, "warn": 128 + int(syscall.SIGKILL)} {
		t.Run(onLost, func(t *testing.T) {
			p := s.startCommand(t, "run", "cad", "--on-lost", onLost, "--", "sh", "-c", "echo $$; "+script)
			child := p.line()
			if up := p.line(); up != "up" {
				t.Fatalf("the command says %q", up)
			}
			s.mustSucceed(t, "kill", "--feature", "cad")
			if onLost == "warn" {
				// With --on-lost warn, the command keeps running without its seat until the test kills it.
				eventually(t, "the line about the lost seat", func() error {
					if !strings.Contains(p.stderr.String(), "lost the seat of cad") {
						return fmt.Errorf("stderr: %q", p.stderr.String())
					}
					return nil
				})
				var pid int
				if _, err := fmt.Sscan(child, &pid); err != nil {
					t.Fatal(err)
				}
				_ = syscall.Kill(pid, syscall.SIGKILL)
			}
			if code := p.exitCode(); code != wantCode {
				t.Errorf("exit code %d, want %d: %s", code, wantCode, p.stderr.String())
			}
			if got := p.stderr.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "removed_by_admin") {
				t.Errorf("stderr %q, want one line with the reason", got)
			}
		})
	}
}

func TestRunInterruptedWhileWaitingTakesNoSeat(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withNodes(1), withFeatures(briefSeat))
	s.mustSucceed(t, "checkout", "cad", "--user", "hog", "--host", "h")
	p := s.startCommand(t, "run", "cad", "--user", "me", "--wait", "1h", "--", "true")
	eventually(t, "the request to wait at the node", func() error {
		metrics, err := s.tryGet(s.Nodes[0], "/metrics")
		if err == nil && !strings.Contains(metrics, "\nseatkeeper_rpc_waiting 1\n") {
			err = errors.New("nobody waits")
		}
		return err
	})
	p.signal(syscall.SIGTERM)
	if code := p.exitCode(); code != 128+int(syscall.SIGTERM) {
		t.Errorf("exit code %d, want 143: %s", code, p.stderr.String())
	}
	if out := s.mustSucceed(t, "leases", "--user", "me"); strings.Contains(out, "cad") {
		t.Errorf("the interrupted command took a seat: %s", out)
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

func TestSIGHUPReloadsPerTenantInFlightLimit(t *testing.T) {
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

func TestDevClusterKeepsLeasesAcrossRestart(t *testing.T) {
	skipIfShort(t)
	command := devCommand{port: reservePorts(t), flags: []string{"--nodes", "1", "--data-dir", t.TempDir()}}
	first, ready := startDev(t, command)
	runAt(ready, t, 0, "checkout", "cad", "--user", "ann", "--host", "h")
	first.signal(syscall.SIGTERM)
	if code := first.exitCode(); code != 0 {
		t.Fatalf("dev exits with %d: %s", code, first.stderr.String())
	}
	again, _ := startDev(t, command)
	if out := runAt(ready, t, 0, "leases"); !strings.Contains(out, "ann") {
		t.Errorf("the lease did not survive: %s", out)
	}
	again.signal(syscall.SIGTERM)
	if code := again.exitCode(); code != 0 {
		t.Fatalf("dev exits with %d: %s", code, again.stderr.String())
	}
}
