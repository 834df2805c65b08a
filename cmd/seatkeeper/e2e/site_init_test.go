//go:build linux

package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
)

const adminConfig = "/etc/seatkeeper/admin.yaml"

// asClient makes a script that runs commands with a client's access token.
func asClient(script string) string {
	return "(unset SEATKEEPER_CONFIG; export SEATKEEPER_TOKEN_FILE=/mnt/admin/client.token; " + script + "\n)"
}

// siteProfile has frequent heartbeats, and a grace period that is longer than any test of the manual's procedures.
var siteProfile = lease.Profile{Lifespan: 3 * time.Second, Grace: 10 * time.Minute}

// initAndJoin follows "Create a cluster" in docs/deploy/install.md. It then configures the test's shell as an administrator of
// all nodes, and starts a program with which the user ann holds one of the five seats of the feature cad.
func (s *site) initAndJoin(more ...dev.SampleFeature) {
	s.t.Helper()
	blocks := shellBlocks(sectionOf(s.t, "docs/deploy/install.md", "Create a cluster"))
	key := s.signLicense(append(more, sampleFeature("cad", 5, siteProfile))...)
	token := joinTokenText.FindString(s.sh(onMachines(blocks[0], 1)))
	s.waitForCount(onMachines(strings.ReplaceAll(blocks[1], "skj_AbCd", token), 2, 3), "has joined the cluster", 2)
	s.sh(onMachines(strings.NewReplacer("acme+1b2c3d4e+AbCd", key, "floating.lic", "/mnt/admin/floating.lic").Replace(blocks[2]), 1))
	s.waitForCount(onMachines(blocks[3], 1), "skc_", 1)
	s.sh(`cp /mnt/node-1/etc/admin.yaml /mnt/node-1/etc/ca*.pem .
		export SEATKEEPER_CONFIG=/mnt/admin/admin.yaml SEATKEEPER_CACERT=/mnt/admin/ca.pem
		export SEATKEEPER_ADDR=https://10.9.0.1:7800,https://10.9.0.2:7800,https://10.9.0.3:7800
		seatkeeper token create --role client >client.token`)
	s.startProgram("ann", "cad")
}

// startProgram starts a program that holds a seat, and terminates if it loses the seat.
func (s *site) startProgram(user, feature string) {
	s.t.Helper()
	s.sh(asClient(fmt.Sprintf("seatkeeper run %s --user %s --host ws1 --timeout 1m --on-lost term -- sleep 1d >%[2]s.log 2>&1 & echo $! >%[2]s.pid", feature, user)))
	s.waitForCount("seatkeeper leases", " "+user+" ", 1)
}

// join follows "Set up a new machine", and returns the output of the join command.
func (s *site) join(machine int, flags string) string {
	s.t.Helper()
	return s.sh(s.joinCommand(machine, flags))
}

func (s *site) joinCommand(machine int, flags string) string {
	s.t.Helper()
	p := s.procedure("Set up a new machine")
	token := joinTokenText.FindString(s.sh(p.command("seatkeeper token create")))
	s.sh(fmt.Sprintf("SEATKEEPER_ADDR=$SEATKEEPER_ADDR,https://10.9.0.%d:7800", machine))
	return onMachines(p.command("seatkeeper join", "TOKEN", token)+" "+flags, machine)
}

func TestSiteCreatedWithInitAndJoinCommandsSurvivesTheLossOfAnyNode(t *testing.T) {
	s := newSite(t)
	s.initAndJoin()
	s.waitUntilHealthy(3)
	if out, err := s.try("SEATKEEPER_CONFIG= seatkeeper leases"); err == nil || !strings.Contains(out, "unauthenticated") {
		t.Errorf("a call without an access token: %s", out)
	}
	s.waitForCount(onMachines("stat -c '%a %U:%G' /etc/seatkeeper/ca-key.pem /etc/seatkeeper/seatkeeper.yaml", 1, 2), "640 root:seatkeeper\n", 4)
	if out, _ := s.try(onMachines("seatkeeper doctor -q --config "+adminConfig, 1)); !strings.Contains(out, "3 nodes answered") || regexp.MustCompile(`(FAIL|WARN) +(bind|tls|token)`).MatchString(out) {
		t.Errorf("doctor with the admin's config says:\n%s", out)
	}
	s.waitForCount(onMachines("stat -c '%a %U' "+adminConfig, 1), "600 root\n", 1)
	for i := 1; i <= 3; i++ {
		s.sh(onMachines("systemctl power-cut", i) + fmt.Sprintf("\nseatkeeper run cad --user u%d --timeout 1m -- true\n", i) + onMachines("systemctl boot", i))
		s.waitUntilHealthy(3)
	}
	s.step("a first node without data does not bootstrap again", func() {
		s.sh(onMachines("systemctl power-cut; mv /var/lib/seatkeeper /var/lib/old; systemctl start seatkeeper", 1))
		s.waitForCount("seatkeeper operator autopilot state || true", "has the same address", 1)
		s.sh("seatkeeper operator raft replace-peer node-1 node-1")
		s.waitUntilHealthy(3)
	})
	s.step("a reinstalled machine joins again", func() {
		s.sh(onMachines("systemctl power-cut; rm -r /var/lib/seatkeeper /etc/seatkeeper/*", 3))
		s.waitUntilFailed(3)
		s.sh(regexp.MustCompile(`seatkeeper operator raft replace-peer .*`).FindString(s.join(3, "")))
		s.waitUntilHealthy(3)
	})
	s.step("a corporate certificate, with a follower as the only address", func() {
		s.sh(`seatkeeper tls ca create --dir corporate; seatkeeper tls cert create api --dir corporate --peer-name node-2.example.com
			scp corporate/api.pem node-2:/etc/seatkeeper/api.pem; scp corporate/api-key.pem node-2:/etc/seatkeeper/api-key.pem`)
		s.sh(onMachines(editConfig(`s|^  peer_name.*|&\n  api_cert: /etc/seatkeeper/api.pem\n  api_key: /etc/seatkeeper/api-key.pem|`)+
			"; chown seatkeeper /etc/seatkeeper/api*; systemctl reload seatkeeper", 2))
		s.makeLeader(1)
		const client = "env -u SEATKEEPER_CONFIG -u SEATKEEPER_CACERT SSL_CERT_FILE=corporate/ca.pem SEATKEEPER_TOKEN=$(seatkeeper token create --role client) " +
			"SEATKEEPER_ADDR=https://node-2.example.com:7800 seatkeeper "
		s.waitForCount(client+"run cad -- echo started", "started", 1)
		if out, _ := s.try(client + "doctor"); !strings.Contains(out, "ok    tls: node-2.example.com:7800 presents a certificate") {
			t.Errorf("doctor without a CA file says:\n%s", out)
		}
	})
	s.step("two more voters after a rotation of the gossip key", func() {
		s.sh("seatkeeper operator gossip rotate-key")
		token := joinTokenText.FindString(s.sh("seatkeeper token create --role join"))
		if out, err := s.try(onMachines("seatkeeper join --advertise 127.0.0.1 "+token, 4)); err == nil || !strings.Contains(out, "cannot reach this host") {
			t.Errorf("a join with a loopback address: %s", out)
		}
		s.join(4, "--voters 5")
		s.join(5, "--advertise node-5.example.com")
		s.waitUntilHealthy(5)
	})
}

func TestSiteInitCommandCreatesNoSystemdServiceThatWouldFailToStart(t *testing.T) {
	s := newSite(t)
	s.fails(onMachines("seatkeeper init --data-dir /root/data", 1), "ProtectHome")
	s.sh(onMachines("test ! -e /root/data; test ! -e "+nodeConfig, 1))
	s.sh(onMachines("seatkeeper init --port 443", 2))
	s.succeeds(onMachines("seatkeeper status --config "+adminConfig, 2), "10.9.0.2:443")
}
