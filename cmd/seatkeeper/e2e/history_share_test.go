//go:build linux

package e2e

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// startWithSmallShares starts a node on which the tenants "default" and "other" have the smallest shares of the history.
func startWithSmallShares(t *testing.T) *testCluster {
	s := startCluster(t, withNodes(1), withFeatures(briefSeat), withConfig(func(c *config.Config) { c.History.UsageMiB, c.History.DenialsMiB = 1, 1 }))
	for _, tenant := range []string{"default", "other"} {
		head := fmt.Sprintf("seatkeeper-license/1\nlicense: %s\nvendor: %s\ntenant: %[1]s\ncluster: any\nissued: 2026-01-01\n\n", tenant, s.Vendor.Name)
		s.mustSucceed(t, "license", "apply", s.signDocument(t, writeTempFile(t, "license.txt", head+unsharedEntry("sim-"+tenant, 5000))))
	}
	return s
}

func TestStormOfDenialsKeepsItsReasonAndItsCountAfterAReplayAndARestore(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startWithSmallShares(t)
	const storm = history.SharePerMiB + 100
	for range storm {
		if _, err := s.tryCheckoutAs(t, "plugin", "loop"); cli.ReasonOf(cli.APIError(err)) != "no_feature" {
			t.Fatalf("a request in the storm: %v", err)
		}
	}
	s.expect(t, cli.ExitOK, "denials", "Incomplete: denials are missing", "share of the history")
	checkCount := func(when string) {
		eventually(t, "all denials "+when, func() error {
			answer, err := s.conn.History.Denials(t.Context(), &pb.DenialsRequest{Totals: true, PageSize: 1})
			if totals := answer.GetTotals(); err == nil && (totals.Denials != storm || !totals.Truncated) {
				err = fmt.Errorf("the totals are %v", totals)
			}
			return err
		})
	}
	checkCount("after the storm")

	s.killAll()
	startNode(t, s.Nodes[0])
	s.waitReady(t)
	checkCount("after a replay of the log")

	backup := filepath.Join(t.TempDir(), "cluster.backup")
	s.mustSucceed(t, "snapshot", "save", backup)
	s.replaceWithNewCluster(t)
	for range 2 {
		s.mustSucceed(t, "snapshot", "restore", backup, "--yes", "--force-cluster-id")
		checkCount("after a restore")
	}
}

func TestShareOfCheckoutsIsAnnouncedAndRaisedByAReload(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startWithSmallShares(t)
	node := s.Nodes[0]
	web := s.httpClient(s.newToken(t, "--role", "client"), nil) // unlike the SDK, it does not retry
	start := func(programs int) error {
		for range programs {
			refused, err := post(t.Context(), web, s.url(node), "/v1/checkout", `{"feature":"sim-default","user":"loop"}`, &pb.CheckoutResponse{})
			if err != nil {
				t.Fatal(err)
			}
			if refused != nil {
				return errors.New(refused.Message)
			}
		}
		return nil
	}
	alarmed := func(env map[string]string) bool {
		_, out, _ := run(t, env, "status", "-o", "json")
		return strings.Contains(out, "history_share")
	}
	if err := start(history.SharePerMiB / 2); err != nil || alarmed(s.adminEnv()) {
		t.Fatalf("half of the share caused an alarm, or the error %v", err)
	}
	if err := start(history.SharePerMiB * 2 / 5); err != nil || !alarmed(s.adminEnv()) {
		t.Fatalf("nine tenths of the share caused no alarm, or the error %v", err)
	}
	for tenant, sees := range map[string]bool{"default": true, "other": false} {
		env := s.envWithToken(s.newToken(t, "--role", "viewer", "--tenant", tenant))
		env["SEATKEEPER_TENANT"] = tenant
		if alarmed(env) != sees {
			t.Errorf("a viewer of tenant %s should see the alarm: %t", tenant, sees)
		}
	}

	const usedUp = "tenant default has used all of its share of the usage history, which history.usage_mib (1) sets"
	// The share refills, so each surface is read just after a refusal.
	for _, command := range []string{"status", "doctor", "preview sim-default", "preview"} {
		eventually(t, command+" to agree with the refusal", func() error {
			if err := start(history.SharePerMiB); err == nil || !strings.Contains(err.Error(), usedUp) {
				t.Fatalf("beyond the share: %v", err)
			}
			_, out, stderr := s.cli(t, strings.Fields(command)...)
			if !strings.Contains(strings.Join(strings.Fields(out), " "), usedUp) {
				return fmt.Errorf("%s%s", out, stderr)
			}
			return nil
		})
	}

	editNodeConfig(t, node, func(c *config.Config) { c.History.UsageMiB = 4 })
	node.Signal(syscall.SIGHUP)
	eventually(t, "the larger share", func() error { return start(10) })
	if alarmed(s.adminEnv()) {
		t.Error("the alarm is still raised")
	}

	editNodeConfig(t, node, func(c *config.Config) { c.History.UsageMiB = 1 })
	node.Signal(syscall.SIGHUP)
	eventually(t, "the lower limit to wait for a restart", func() error {
		if log := string(readAll(t, node.LogPath())); !strings.Contains(log, "keys=history.usage_mib") {
			return fmt.Errorf("the log is %s", log)
		}
		return nil
	})
}
