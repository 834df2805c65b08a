//go:build linux

package e2e

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// startOneNode starts a one-node test cluster, which is enough to test how a process handles signals.
func startOneNode(t *testing.T) dev.Ready {
	t.Helper()
	return startOneNodeWith(t, dev.SampleFeature{Name: "cad", Version: "1.0", Count: 1, Profile: "lifespan 2s grace 1s"})
}

func startOneNodeWith(t *testing.T, features ...dev.SampleFeature) dev.Ready {
	t.Helper()
	port := takePorts(t)
	d, err := dev.NewCluster(programUnderTest(t), t.TempDir(), 1, port)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.Stop(); err != nil {
			t.Error(err)
		}
	})
	if err := d.Start(); err != nil {
		t.Fatal(err)
	}
	if err := d.WaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := d.InstallLicense(t.Context(), features); err != nil {
		t.Fatal(err)
	}
	return dev.Ready{Addresses: []string{d.Nodes[0].API}, DataDir: d.Dir, SignerFile: d.Vendor.SignerFile,
		Nodes: []dev.ReadyNode{{Name: d.Nodes[0].Name, PID: d.Nodes[0].PID(), Config: d.Nodes[0].Config, Log: d.Nodes[0].LogPath()}}}
}

func TestRunReportsLostSeatAndAppliesOnLostAction(t *testing.T) {
	t.Parallel()
	ready := startOneNode(t)
	env := []string{"SEATKEEPER_ADDR=" + ready.Addresses[0]}
	// The shell would report on stderr that SIGTERM has also reached its sleep command.
	script := `exec 2>/dev/null; trap "exit 43" TERM; echo up; while :; do sleep 0.02; done`
	for onLost, wantCode := range map[string]int{"term": 43, "warn": 128 + int(syscall.SIGKILL)} {
		t.Run(onLost, func(t *testing.T) {
			p := start(t, env, "run", "cad", "--on-lost", onLost, "--", "sh", "-c", "echo $$; "+script)
			child := p.line()
			if up := p.line(); up != "up" {
				t.Fatalf("the command says %q", up)
			}
			runAt(ready, t, 0, "kill", "--feature", "cad")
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
	ready := startOneNode(t)
	runAt(ready, t, 0, "checkout", "cad", "--user", "hog", "--host", "h")
	p := start(t, []string{"SEATKEEPER_ADDR=" + ready.Addresses[0]}, "run", "cad", "--user", "me", "--wait", "1h", "--", "true")
	eventually(t, "the request to wait at the node", func() error {
		resp, err := http.Get("http://" + ready.Addresses[0] + "/metrics")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		data, err := io.ReadAll(resp.Body)
		if err == nil && !strings.Contains(string(data), "\nseatkeeper_rpc_waiting 1\n") {
			err = errors.New("nobody waits")
		}
		return err
	})
	p.signal(syscall.SIGTERM)
	if code := p.exitCode(); code != 128+int(syscall.SIGTERM) {
		t.Errorf("exit code %d, want 143: %s", code, p.stderr.String())
	}
	if out := runAt(ready, t, 0, "leases", "--user", "me"); strings.Contains(out, "cad") {
		t.Errorf("the interrupted command took a seat: %s", out)
	}
}

func TestSIGHUPReloadsTrustedKeysAndLogLevel(t *testing.T) {
	t.Parallel()
	ready := startOneNode(t)
	signer, verifier, err := license.GenerateKey("zenith")
	if err != nil {
		t.Fatal(err)
	}
	signed, err := license.Sign(dev.SampleLicense("z-1", "zenith", []dev.SampleFeature{{Name: "zoom", Version: "1.0", Count: 1, Profile: "ci", Borrow: ""}}, time.Now()), signer)
	if err != nil {
		t.Fatal(err)
	}
	file := writeTempFile(t, "z.lic", string(signed))
	runAt(ready, t, 77, "license", "apply", file)

	config, err := os.ReadFile(ready.Nodes[0].Config)
	if err != nil {
		t.Fatal(err)
	}
	reload := func(text string) {
		if err := os.WriteFile(ready.Nodes[0].Config, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := syscall.Kill(ready.Nodes[0].PID, syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
	}
	logged := func(want string) {
		eventually(t, want+" in the log", func() error {
			data, err := os.ReadFile(ready.Nodes[0].Log)
			if err == nil && !strings.Contains(string(data), want) {
				err = fmt.Errorf("not yet in %s", filepath.Base(ready.Nodes[0].Log))
			}
			return err
		})
	}
	reload("nmae: typo\n")
	logged("failed to reload the config file")
	runAt(ready, t, 77, "license", "apply", file)

	text := strings.Replace(string(config), "trusted_keys:\n", "trusted_keys:\n- "+verifier+"\n", 1)
	reload(strings.Replace(text, "level: info", "level: debug", 1))
	logged("config reloaded")
	runAt(ready, t, 0, "license", "apply", file)
	runAt(ready, t, 0, "checkout", "zoom")
	// The API logs malformed requests at debug level.
	c, err := net.Dial("tcp", ready.Addresses[0])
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
	ready := startOneNode(t)
	node := ready.Nodes[0]
	config, err := os.ReadFile(node.Config)
	if err != nil {
		t.Fatal(err)
	}
	text := strings.Replace(string(config), "limits:\n", "limits:\n  in_flight_of: {default: 200}\n", 1)
	if err := os.WriteFile(node.Config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(node.PID, syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the tenant to have its own in-flight limit", func() error {
		if out := runAt(ready, t, 0, "tenant", "show", "default"); !strings.Contains(out, "in flight 200 (") {
			return errors.New(out)
		}
		return nil
	})
	var list pb.TenantListResponse
	mustJSON(t, runAt(ready, t, 0, "tenant", "list", "-o", "json"), &list)
	if got := list.GetLimits().GetInFlight(); got != 60 {
		t.Errorf("the limit of the other tenants is %d, want 60", got)
	}
	if log, err := os.ReadFile(node.Log); err != nil || strings.Contains(string(log), "restart of this node") {
		t.Errorf("the log says that a setting needs a restart: %v %s", err, log)
	}
}

func TestDevClusterKeepsLeasesAcrossRestart(t *testing.T) {
	skipIfShort(t)
	port := takePorts(t)
	dir := t.TempDir()
	args := []string{"dev", "--nodes", "1", "--port", fmt.Sprint(port), "--data-dir", dir, "-o", "json"}
	first := start(t, nil, args...)
	first.line()
	ready := dev.Ready{Addresses: []string{fmt.Sprintf("127.0.0.1:%d", port)}}
	runAt(ready, t, 0, "checkout", "cad", "--user", "ann", "--host", "h")
	first.signal(syscall.SIGTERM)
	if code := first.exitCode(); code != 0 {
		t.Fatalf("dev exits with %d: %s", code, first.stderr.String())
	}
	again := start(t, nil, args...)
	again.line()
	if out := runAt(ready, t, 0, "leases"); !strings.Contains(out, "ann") {
		t.Errorf("the lease did not survive: %s", out)
	}
	again.signal(syscall.SIGTERM)
	if code := again.exitCode(); code != 0 {
		t.Fatalf("dev exits with %d: %s", code, again.stderr.String())
	}
}
