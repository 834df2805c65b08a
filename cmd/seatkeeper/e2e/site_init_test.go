//go:build linux

package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

const adminConfig = "/etc/seatkeeper/admin.yaml"

var joinTokenText = regexp.MustCompile(`skj_\S+`)

// initAndJoin follows "Create a cluster" in docs/install.md. The administrator's shell then uses the first admin token
// and knows all nodes, and ann has a seat.
func (s *site) initAndJoin() {
	s.t.Helper()
	blocks := shellBlocks(sectionOf(s.t, "docs/install.md", "Create a cluster"))
	key := s.signLicense()
	token := joinTokenText.FindString(s.sh(on(blocks[0], 1)))
	// The longer timeout keeps a busy machine from electing in the middle of a command. The other nodes inherit it.
	s.sh(on(editConfig("s/timeout: .*/timeout: 1s/")+"; systemctl restart seatkeeper", 1))
	s.until(on(strings.ReplaceAll(blocks[1], "skj_AbCd", token), 2, 3), "has joined the cluster", 2)
	s.sh(on(strings.NewReplacer("acme+1b2c3d4e+AbCd", key, "floating.lic", "/mnt/admin/floating.lic").Replace(blocks[2]), 1))
	s.until(on(blocks[3], 1), "skt_", 1)
	s.sh(`export SEATKEEPER_CONFIG=/mnt/node-1/etc/admin.yaml SEATKEEPER_CACERT=/mnt/node-1/etc/ca.pem
		export SEATKEEPER_ADDR=https://10.9.0.1:7800,https://10.9.0.2:7800,https://10.9.0.3:7800
		seatkeeper checkout cad --user ann --host ws1`)
}

// join follows "Set up a new machine", and returns the output of the join command.
func (s *site) join(machine int, flags string) string {
	s.t.Helper()
	const page = "Set up a new machine"
	token := joinTokenText.FindString(s.sh(s.quote(page, "seatkeeper token")))
	return s.sh(on(strings.ReplaceAll(s.quote(page, "seatkeeper join"), "TOKEN", token)+" "+flags, machine))
}

func TestSiteFromInitAndJoinSurvivesTheLossOfAnyNode(t *testing.T) {
	s := newSite(t)
	s.initAndJoin()
	s.healthy(3)
	if out, err := s.try("SEATKEEPER_CONFIG= seatkeeper leases"); err == nil || !strings.Contains(out, "unauthenticated") {
		t.Errorf("a call without an access token: %s", out)
	}
	s.until(on("stat -c '%a %U:%G' /etc/seatkeeper/ca-key.pem /etc/seatkeeper/seatkeeper.yaml", 1, 2), "640 root:seatkeeper\n", 4)
	s.until(on("stat -c '%a %U' "+adminConfig, 1), "600 root\n", 1)
	for i := 1; i <= 3; i++ {
		s.sh(on("systemctl power-cut", i) + fmt.Sprintf("\nseatkeeper run cad --user u%d --timeout 1m -- true\n", i) + on("systemctl boot", i))
		s.healthy(3)
	}
	s.step("a first node without data does not bootstrap again", func() {
		s.sh(on("systemctl power-cut; mv /var/lib/seatkeeper /var/lib/old; systemctl start seatkeeper", 1))
		s.until("seatkeeper operator autopilot state || true", "has the same address", 1)
		s.sh("seatkeeper operator raft replace-peer node-1 node-1")
		s.healthy(3)
	})
	s.step("a reinstalled machine joins again", func() {
		s.sh(on("systemctl power-cut; rm -r /var/lib/seatkeeper /etc/seatkeeper/*", 3))
		s.until("seatkeeper members", " failed ", 1)
		s.sh(regexp.MustCompile(`seatkeeper operator raft replace-peer .*`).FindString(s.join(3, "")))
		s.healthy(3)
	})
	s.step("two more voters after a rotation of the gossip key", func() {
		s.sh("seatkeeper operator gossip rotate-key")
		s.join(4, "--voters 5")
		s.join(5, "--advertise node-5.example.com")
		s.healthy(5)
	})
}
