//go:build linux

package e2e

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
)

func TestDecommissioningTheRunningLeaderDoesNotInterruptLeases(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	hosts := newHosts(t, 4)
	out, member, rebuilt := hosts[0], hosts[1], hosts[3]
	joinToken := joinTokenText.FindString(out.mustRun(out.setupArgs("init")...))
	out.replaceInConfig("acl:", "audit: {file: "+out.file("data/audit.log")+"}\nacl:")
	out.start()
	for _, h := range hosts[1:3] {
		h.mustRun(h.setupArgs("join", joinToken, "--timeout", "1m")...)
		h.start()
	}
	out.waitForTolerance(1)
	vendor := &dev.Cluster{Dir: t.TempDir()}
	if err := vendor.MakeVendor(); err != nil {
		t.Fatal(err)
	}
	install := func(feature string) {
		f := sampleFeature(feature, 1, lease.Profile{Lifespan: 20 * time.Second, Grace: time.Second})
		text := writeTempFile(t, feature+".txt", string(dev.SampleLicense(feature, dev.DevVendorName, []dev.SampleFeature{f}, time.Now().AddDate(0, 0, -1))))
		out.mustRun("license", "sign", text, "--key", vendor.Vendor.SignerFile, "--out", text+".lic")
		out.runAsAdmin("license", "apply", text+".lic", "--trust", vendor.Vendor.VerifierKey)
	}
	install("cad")
	token := strings.TrimSpace(out.runAsAdmin("token", "create", "--role", "client"))
	client := []string{"--addr", "https://" + out.apiAddress(), "--cacert", out.file("ca.pem")}
	holder := start(t, []string{"SEATKEEPER_TOKEN=" + token}, append(client, "run", "cad", "--user", "holder", "--on-lost", "term", "--", "sleep", "1d")...)
	out.waitForStdout("holder", "leases", "--config", out.file("admin.yaml"))
	if code, _, stderr := run(t, map[string]string{"SEATKEEPER_TOKEN": token}, append(client, "operator", "raft", "retire-peer", out.name)...); code != cli.ExitNotAllowed {
		t.Fatalf("with a client's token, retire-peer exits with %d: %s", code, stderr)
	}
	out.wantFailure(cli.ExitUsage, "retire-peer", "operator", "raft", "remove-peer", member.name, "--config", out.file("admin.yaml"))

	steps := out.runAsAdmin("operator", "raft", "retire-peer", out.name, "--untrusted")
	for _, want := range []string{"token create --role admin", "gossip rotate-key", "hand out the new CA", "borrow rotate", "cluster key cannot be revoked"} {
		if !strings.Contains(steps, want) {
			t.Errorf("the output lacks %q:\n%s", want, steps)
		}
	}
	out.waitForStdout("retired: node-1-", "operator", "autopilot", "state", "--config", out.file("admin.yaml"))
	rebuilt.name = out.name
	rebuilt.wantFailure(cli.ExitUsage, "admit-peer", rebuilt.setupArgs("join", joinToken, "--addr", member.apiAddress())...)
	out.runAsAdmin("operator", "gossip", "rotate-key")
	install("confidential")
	for _, h := range []*nodeHost{member, out} {
		_, err := os.Stat(h.file("data/gossip-keys"))
		hasLicense := strings.Contains(string(readAll(t, h.file("data/raft.journal"))), "confidential")
		if want := h == member; (err == nil) != want || hasLicense != want {
			t.Errorf("%s has the new gossip key: %v, and the new license: %v", h.name, err == nil, hasLicense)
		}
	}
	if leases := out.runAsAdmin("leases"); !strings.Contains(leases, "holder") || strings.Contains(holder.stderr.String(), "lost") {
		t.Errorf("the program has lost its seat:\n%s%s", leases, holder.stderr.String())
	}

	out.runAsAdmin("operator", "raft", "admit-peer", out.name)
	out.wantFailure(cli.ExitUsage, "no retired node", "operator", "raft", "admit-peer", out.name, "--config", out.file("admin.yaml"))
	eventually(t, "both changes in the audit log", func() error {
		if audit := string(readAll(t, member.file("data/audit.log"))); !strings.Contains(audit, `"retire_node"`) || !strings.Contains(audit, `"admit_node"`) {
			return errors.New(audit)
		}
		return nil
	})
}
