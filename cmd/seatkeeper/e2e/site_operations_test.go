//go:build linux

package e2e

import (
	"flag"
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
)

var dnsLate = flag.Duration("dns-late", 2*time.Second, "how long DNS stays away after a site's power cut")

const printJournal = "cat /var/log/journal"

// singleNodeChanges are the replacements that make site.install set up a single node.
var singleNodeChanges = []string{" node-2.example.com node-3.example.com", "", "bootstrap_expect: 3\njoin", "bootstrap_expect: 1\n#join"}

func TestSiteComesBackAfterAPowerCut(t *testing.T) {
	s := newSite(t)
	s.sh(onMachines("mkdir /var/disk /var/lib/seatkeeper; mount -t tmpfs disk /var/disk; mount --bind /var/disk /var/lib/seatkeeper", 1))
	s.install()
	s.waitUntilHealthy(3)

	// After the power cut, DNS is unavailable for all nodes. In addition, node 1 lacks its disk, node 2 lacks its network
	// address, and the clock of node 3 is behind.
	s.sh(onMachines("systemctl power-cut", 1, 2, 3) + "\n: >/etc/hosts")
	s.sh(onMachines("umount /var/lib/seatkeeper", 1))
	s.sh(onMachines("ip address flush eth0; "+editConfig("s/0.0.0.0/10.9.0.2/"), 2))
	s.redateCertificate("node-3", *dnsLate+2*time.Second)
	s.sh(onMachines("systemctl boot", 1, 2, 3))
	s.waitForCount(onMachines("grep -m1 'waiting to start' /var/log/journal", 1, 2, 3), "\n", 3)
	s.sh(onMachines("systemctl stop seatkeeper; systemctl boot; ip address add 10.9.0.2/16 dev eth0", 2))
	elapse(t, *dnsLate)
	s.step("from DNS to a leader", func() {
		s.resolveTo("10.9.0")
		s.waitForCount("seatkeeper leases", " ann ", 1)
	})
	if files := s.sh(onMachines("ls -A /var/lib/seatkeeper", 1)); files != "" {
		t.Fatalf("the node created new data in the mount point of its missing disk:\n%s", files)
	}
	s.sh(onMachines("mount --bind /var/disk /var/lib/seatkeeper", 1))
	s.waitUntilHealthy(3)

	s.makeLeader(1)
	s.sh("ip link set node-3 nomaster")
	s.waitForCount("seatkeeper members", " failed ", 1)
	s.step("from a healed partition to a correct status", func() {
		s.sh("ip link set node-3 master lan")
		s.waitForCount("seatkeeper status", " follower ", 2)
	})
}

// redateCertificate gives a node a one-hour certificate whose validity starts at the given offset from now. A start in the future
// simulates a clock that is behind.
func (s *site) redateCertificate(name string, by time.Duration) {
	s.t.Helper()
	admin := filepath.Join(s.dir, "admin")
	ca, caKey, err := certs.ReadCA(admin+"/pki/ca.pem", admin+"/pki/ca-key.pem")
	if err != nil {
		s.t.Fatal(err)
	}
	now := time.Now()
	backdated := now.Sub(certs.CertTemplate(name, time.Hour, now).NotBefore)
	kind := certs.Kind{Name: name, Hosts: []string{name + ".example.com", "10.9.0." + strings.TrimPrefix(name, "node-")}, Peer: config.DefaultPeerName}
	cert, key, err := certs.MintCert(ca, caKey, kind, time.Hour, now.Add(backdated+by))
	if err == nil {
		_, _, err = certs.WritePair(admin+"/redated", cert, key)
	}
	if err != nil {
		s.t.Fatal(err)
	}
	s.sh(copyPair("redated", name))
}

func copyPair(pair, machine string) string {
	return strings.NewReplacer("PAIR", pair, "MACHINE", machine).Replace(`scp PAIR-key.pem MACHINE:/etc/seatkeeper/node-key.pem
		scp PAIR.pem MACHINE:/etc/seatkeeper/node.pem; ssh MACHINE 'chown seatkeeper: /etc/seatkeeper/*'`)
}

func TestSiteRecoversWhenNodeHostNamesResolveToNewAddresses(t *testing.T) {
	s := newSite(t)
	s.install()
	s.waitUntilHealthy(3)
	s.sh(onMachines("systemctl power-cut; ip address flush eth0; ip address add 10.9.1.$i/16 dev eth0; systemctl boot", 1, 2, 3))
	s.waitForCount(onMachines(printJournal, 1, 2, 3), " ready:", 3)
	s.step("from corrected names to a healthy cluster", func() {
		s.resolveTo("10.9.1")
		s.waitForCount(onMachines(printJournal, 1, 2, 3), "advertised host name resolves to a new address", 3)
		s.waitUntilHealthy(3)
	})
}

func TestSiteGrowsFromOneNodeToFive(t *testing.T) {
	s := newSite(t)
	s.install(singleNodeChanges...)
	s.step("one to three", func() {
		s.sh(onMachines(editConfig("s/expect: 1/expect: 3/; s/#join/join/"), 1))
		s.addMachineByHand(2)
		s.addMachineByHand(3)
		s.waitUntilHealthy(3)
	})
	s.step("three to five", func() {
		s.sh(onMachines(editConfig("s/expect: 3/expect: 5/"), 1, 2, 3))
		s.addMachineByHand(4)
		s.addMachineByHand(5)
		s.waitUntilHealthy(5)
	})
}

func TestSiteServesFromALargeDiskThatIs95PercentFull(t *testing.T) {
	s := newSite(t)
	// The image is sparse, and fallocate writes nothing into it.
	if _, err := s.try(onMachines(`truncate -s 200G /var/image; mkfs.ext4 -q -m 0 -N 1000 -O ^has_journal,^resize_inode /var/image
		mount -o loop /var/image /var/lib`, 1)); err != nil {
		t.Skip("needs a loop device: ", err)
	}
	s.waitForCount(onMachines("fallocate -l 189G /var/lib/other; df /var/lib", 1), " 95% ", 1)
	s.install(singleNodeChanges...)
	s.waitForCount("seatkeeper checkout cad --user bob --host ws2; seatkeeper status", "alarm", 0)
}

func TestSiteRoutineMaintenanceWorksAsDocumented(t *testing.T) {
	const auditLog = "/var/log/seatkeeper/audit"
	s := newSite(t)
	s.install("tls: {", "audit: {file: "+auditLog+"}\nlog: {format: json}\ntls: {")
	s.waitUntilHealthy(3)
	s.waitForCount(onMachines(printJournal, 1), ":{}", 0)
	s.step("lost tokens", func() {
		s.makeLeader(2)
		s.sh(onMachines(s.blocks("Recover from lost admin tokens")[0]+" >/root/admin.token", 2))
	})
	s.step("certificate and audit log", func() {
		const page = "Rotate certificates"
		s.sh("(cd pki; " + s.inlineCommand(page, "seatkeeper tls") + ")\n" + copyPair("pki/node-1", "node-1"))
		s.sh(onMachines("mv "+auditLog+" /var/log/old;"+s.inlineCommand(page, "systemctl"), 1))
		s.waitForCount(onMachines("seatkeeper audit verify /var/log/old "+auditLog, 1), "ok:", 1)
		s.waitForCount(onMachines(printJournal, 1), "config reloaded", 1)
		s.waitForCount(onMachines(printJournal, 1), "failed to reload", 0)
	})
	s.sh(s.inlineCommand("Upgrade a cluster", "seatkeeper operator upgrade"))
	s.sh(s.inlineCommand("Upgrade a cluster", "seatkeeper snapshot"))
	s.step("two clusters share a gossip key", func() {
		setUp, rotate := s.blocks("Add a machine by hand"), s.inlineCommand("Two clusters share their gossip", "seatkeeper")
		s.sh(setUp[0] + "\nsed -i 's/expect: 3/expect: 1/; s/^join/#join/' node-4.yaml" + setUp[1])
		s.waitForCount(onMachines("seatkeeper health --config "+nodeConfig, 4), "\n", 1)
		s.sh(onMachines(editConfig("s/expect: 1/expect: 0/; s/#join/join/")+"; systemctl restart seatkeeper", 4))
		s.waitForCount("seatkeeper status", "belongs to another cluster", 1)
		s.sh(rotate)
		s.waitForCount("seatkeeper status", "belongs to another cluster", 0)

		keys := s.sh("seatkeeper operator gossip list-keys")
		s.sh(onMachines("systemctl stop seatkeeper", 3))
		if out, err := s.try(rotate); err == nil || !strings.Contains(out, "start or remove it") {
			t.Errorf("a rotation without node-3: %s", out)
		}
		s.sh(onMachines("systemctl start seatkeeper", 3)) // the node's config still has the old gossip key
		s.waitUntilHealthy(3)
		s.waitForCount("seatkeeper operator gossip list-keys", keys, 1)
		s.waitForCount(onMachines("SEATKEEPER_TOKEN_FILE=/root/admin.token seatkeeper doctor -q --config "+nodeConfig+" || true", 2), "WARN  gossip/key", 1)
	})
	s.step("another CA", func() {
		trust := "\nfor i in 1 2 3; do scp pki/ca.pem node-$i:/etc/seatkeeper/ca.pem; done\n" + onMachines("chown seatkeeper: /etc/seatkeeper/*; systemctl reload seatkeeper", 1, 2, 3)
		s.sh("seatkeeper tls ca create --dir next; cat next/ca.pem >>pki/ca.pem" + trust)
		s.sh("for i in 1 2 3; do seatkeeper tls cert create node-$i --dir next --host node-$i.example.com; " + copyPair("next/node-$i", "node-$i") + "; done")
		s.sh("cp next/ca.pem pki" + trust)
		s.waitUntilHealthy(3)
	})
	s.step("configuration mistakes", func() {
		s.sh(onMachines(editConfig("/trusted_keys/d")+"; systemctl reload seatkeeper", 1, 2, 3))
		s.waitForCount("! seatkeeper license apply floating.lic", "seatkeeper license trust", 1)
		s.waitForCount(onMachines("chown root "+nodeConfig+"; ! systemctl restart seatkeeper", 3), "chown seatkeeper: "+nodeConfig, 1)
	})
}

// signLargeLicense writes large.lic, a license of about 150 KB, and returns its size.
func (s *site) signLargeLicense(id string) int {
	s.t.Helper()
	vendor := &dev.Cluster{Dir: filepath.Join(s.dir, "admin")}
	if err := vendor.MakeVendor(); err != nil {
		s.t.Fatal(err)
	}
	var features []dev.SampleFeature
	for i := range 1000 {
		features = append(features, sampleFeature(fmt.Sprintf("%s-%050d", strings.ToLower(id), i), 5, lease.Profile{Lifespan: time.Minute, Grace: time.Minute}))
	}
	text := dev.SampleLicense(id, dev.DevVendorName, features, time.Now().AddDate(0, 0, -1))
	s.sh("rm -f large.lic; seatkeeper license sign " + writeTempFile(s.t, "large.txt", string(text)) + " --out large.lic --key " + vendor.Vendor.SignerFile)
	return len(text)
}

// limitTrafficTo limits the traffic to a machine to 2 Mbit/s. The returned function reports the bytes sent since then.
func (s *site) limitTrafficTo(machine int) (sent func() int) {
	s.t.Helper()
	if _, err := s.try(fmt.Sprintf("tc qdisc add dev node-%d root tbf rate 2mbit burst 32k latency 100ms", machine)); err != nil {
		s.t.Skip("needs tc with tbf: ", err)
	}
	return func() int {
		bytes, _ := strconv.Atoi(regexp.MustCompile(`Sent (\d+)`).FindStringSubmatch(s.sh(fmt.Sprint("tc -s qdisc show dev node-", machine)))[1])
		return bytes
	}
}

// lastIndex returns the index of a machine's last log entry, according to the leader.
func (s *site) lastIndex(machine int) (index int) {
	out, _ := s.try("seatkeeper operator autopilot state")
	for line := range strings.Lines(out) {
		if fields := strings.Fields(line); len(fields) > 8 && fields[1] == fmt.Sprint("node-", machine) {
			index, _ = strconv.Atoi(fields[8])
		}
	}
	return index
}

func TestSiteNodeCatchesUpOverSlowLink(t *testing.T) {
	s := newSite(t)
	s.install()
	s.waitUntilHealthy(3)
	s.makeLeader(1)
	s.sh(onMachines("systemctl stop seatkeeper; "+editConfig("s/raft: {/raft: {tie_breaker: true, /"), 3))
	size := s.signLargeLicense("L-2")
	s.sh("for i in 1 2 3 4 5 6; do seatkeeper license apply large.lic --replace; done")
	sent := s.limitTrafficTo(3)
	s.sh(onMachines("systemctl start seatkeeper", 3))
	s.step("catch up", func() {
		goal := s.lastIndex(1)
		eventually(t, "node 3 has the leader's log", func() error {
			if has := s.lastIndex(3); has == 0 || has < goal {
				elapse(t, 500*time.Millisecond)
				return fmt.Errorf("it has entry %d of %d", has, goal)
			}
			return nil
		})
	})
	t.Logf("%d bytes sent for six licenses of %d bytes", sent(), size)
	s.waitForCount("seatkeeper members | grep node-3 | grep -c 'yes$'", "1", 1)
	if out, _ := s.try("seatkeeper doctor"); strings.Contains(out, "lag/stalled") || !strings.Contains(out, "marked as a tie-breaker: node-3") {
		t.Errorf("doctor:\n%s", out)
	}
}
