//go:build linux

package e2e

import (
	"flag"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

var dnsLate = flag.Duration("dns-late", 2*time.Second, "how long DNS stays away after a site's power cut")

const journal = "cat /var/log/journal"

// alone changes the installation to one of a single node.
var alone = []string{" node-2.example.com node-3.example.com", "", "bootstrap_expect: 3\njoin", "bootstrap_expect: 1\n#join"}

func TestSiteComesBackAfterAPowerCut(t *testing.T) {
	s := newSite(t)
	s.sh(on("mkdir /var/disk /var/lib/seatkeeper; mount -t tmpfs disk /var/disk; mount --bind /var/disk /var/lib/seatkeeper", 1))
	s.install()
	s.healthy(3)

	// DNS is late for all; also the disk of node 1, the network of node 2 and the clock of node 3.
	s.sh(on("systemctl power-cut", 1, 2, 3) + "\n: >/etc/hosts")
	s.sh(on("umount /var/lib/seatkeeper", 1))
	s.sh(on("ip address flush eth0; "+editConfig("s/0.0.0.0/10.9.0.2/"), 2))
	s.redateCertificate("node-3", *dnsLate+2*time.Second)
	s.sh(on("systemctl boot", 1, 2, 3))
	s.until(on("grep -m1 'waiting to start' /var/log/journal", 1, 2, 3), "\n", 3)
	s.sh(on("systemctl stop seatkeeper; systemctl boot; ip address add 10.9.0.2/16 dev eth0", 2))
	elapse(t, *dnsLate)
	s.step("from DNS to a leader", func() {
		s.resolveTo("10.9.0")
		s.until("seatkeeper leases", " ann ", 1)
	})
	if files := s.sh(on("ls -A /var/lib/seatkeeper", 1)); files != "" {
		t.Fatalf("a node began anew under the mount point of its disk:\n%s", files)
	}
	s.sh(on("mount --bind /var/disk /var/lib/seatkeeper", 1))
	s.healthy(3)

	s.lead(1)
	s.sh("ip link set node-3 nomaster")
	s.until("seatkeeper members", " failed ", 1)
	s.step("from a healed cut to a right status", func() {
		s.sh("ip link set node-3 master lan")
		s.until("seatkeeper status", " follower ", 2)
	})
}

// redateCertificate gives a node a short one that begins so long from now. A later one is what a clock
// that is behind sees.
func (s *site) redateCertificate(name string, by time.Duration) {
	s.t.Helper()
	admin := filepath.Join(s.dir, "admin")
	ca, caKey, err := certs.ReadCA(admin+"/pki/ca.pem", admin+"/pki/ca-key.pem")
	if err != nil {
		s.t.Fatal(err)
	}
	now := time.Now()
	backdated := now.Sub(certs.CertTemplate(name, time.Hour, now).NotBefore)
	kind := certs.Kind{Name: name, Hosts: []string{name + ".example.com"}, Peer: config.DefaultPeerName}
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

func TestSiteGetsNewAddresses(t *testing.T) {
	const page = "Change the addresses of all nodes"
	s := newSite(t)
	s.install()
	s.healthy(3)
	s.sh(on("systemctl power-cut; ip address flush eth0; ip address add 10.9.1.$i/16 dev eth0; systemctl boot", 1, 2, 3))
	s.until(on(journal, 1, 2, 3), " ready:", 3)
	s.step("from corrected names to a healthy cluster", func() {
		s.resolveTo("10.9.1")
		s.until(on(journal, 1, 2, 3), "advertised host name resolves to a new address", 3)
		s.healthy(3)
	})

	s.sh(on("systemctl power-cut; ip address flush eth0; ip address add 10.9.2.$i/16 dev eth0", 1, 2, 3))
	s.sh(`mv pki/node-* .; for i in 1 2 3; do seatkeeper tls cert create node-$i --dir pki --host 10.9.2.$i; ` + copyPair("pki/node-$i", "node-$i") + `; done
		SEATKEEPER_ADDR=https://10.9.2.1:7800,https://10.9.2.2:7800,https://10.9.2.3:7800`)
	s.sh(on(editConfig(`s/node-\(.\).example.com/10.9.2.\1/g`)+";"+s.quote(page, "systemctl"), 1, 2, 3))
	s.step("from new IP addresses to a healthy cluster", func() {
		s.healthy(3)
		s.until(s.quote(page, "seatkeeper operator"), "10.9.2.", 3)
	})
}

func TestSiteGrowsFromOneNodeToFive(t *testing.T) {
	s := newSite(t)
	s.install(alone...)
	s.step("one to three", func() {
		s.sh(on(editConfig("s/expect: 1/expect: 3/; s/#join/join/"), 1))
		s.setUp(2)
		s.setUp(3)
		s.healthy(3)
	})
	s.step("three to five", func() {
		s.sh(on(editConfig("s/expect: 3/expect: 5/"), 1, 2, 3))
		s.setUp(4)
		s.setUp(5)
		s.healthy(5)
	})
}

func TestSiteServesFromALargeDiskThatIs95PercentFull(t *testing.T) {
	s := newSite(t)
	// The image is sparse, and fallocate writes nothing into it.
	if _, err := s.try(on(`truncate -s 200G /var/image; mkfs.ext4 -q -m 0 -N 1000 -O ^has_journal,^resize_inode /var/image
		mount -o loop /var/image /var/lib`, 1)); err != nil {
		t.Skip("needs a loop device: ", err)
	}
	s.until(on("fallocate -l 189G /var/lib/other; df /var/lib", 1), " 95% ", 1)
	s.install(alone...)
	s.until("seatkeeper checkout cad --user bob --host ws2; seatkeeper status", "alarm", 0)
}

func TestSiteReplacesMovesAndRecoversNodes(t *testing.T) {
	s := newSite(t)
	s.install()
	s.healthy(3)
	s.lead(1)
	s.step("replace", func() {
		s.sh(on("systemctl power-cut", 2))
		s.setUp(4)
		s.sh(s.blocks("Replace a node")[0])
		s.healthy(3)
	})
	s.step("move", func() {
		const page = "Move to new machines"
		s.sh(s.quote(page, "seatkeeper snapshot"))
		s.setUp(5)
		s.sh(on(s.quote(page, "systemctl"), 3) + strings.NewReplacer("OLD-NAME", "node-3", "NEW-NAME", "node-5").Replace(s.blocks(page)[0]))
		s.healthy(3)
	})
	s.step("rebuild", func() {
		const page = "The state of a node has diverged"
		s.sh(on("systemctl stop seatkeeper"+s.blocks(page)[0], 5))
		s.sh(strings.ReplaceAll(s.quote(page, "seatkeeper operator"), "node-3", "node-5"))
		s.healthy(3)
	})
	s.step("recover", func() {
		const page = "Recover from a lost quorum"
		s.sh(on(s.quote(page, "systemctl disable"), 4, 5))
		s.sh(on(s.quote(page, "systemctl stop")+s.blocks(page)[0]+strings.Replace(s.blocks(page)[1], "recover", "recover --yes", 1), 1))
		s.sh(on(s.quote(page, "mv")+";"+s.quote(page, "systemctl enable"), 4, 5))
		s.healthy(3)
	})
	s.sh(on("test -e /var/enabled", 1, 4, 5))
}

func TestSiteOnQuietDays(t *testing.T) {
	const auditLog = "/var/log/seatkeeper/audit"
	s := newSite(t)
	s.install("acl: {", "audit: {file: "+auditLog+"}\nlog: {format: json}\nacl: {")
	s.healthy(3)
	s.until(on(journal, 1), ":{}", 0)
	s.step("lost tokens", func() {
		s.lead(2)
		s.sh(on(s.blocks("Recover from lost admin tokens")[0]+" >/root/admin.token", 2))
	})
	s.step("backup by cron", func() {
		// Cron ends a command at the first % without a backslash.
		line := regexp.MustCompile(`crontab\n(?:\S+ ){5}((?:\\%|[^%\n])*)`).FindStringSubmatch(s.section("Back up the cluster"))
		s.sh(on(strings.ReplaceAll(line[1], `\%`, "%")+"; seatkeeper snapshot inspect /root/seatkeeper-2*.snap", 2))
	})
	s.step("certificate and audit log", func() {
		const page = "Rotate certificates"
		s.sh("(cd pki; " + s.quote(page, "seatkeeper tls") + ")\n" + copyPair("pki/node-1", "node-1"))
		s.sh(on("mv "+auditLog+" /var/log/old;"+s.quote(page, "systemctl"), 1))
		s.until(on("seatkeeper audit verify /var/log/old "+auditLog, 1), "ok:", 1)
		s.until(on(journal, 1), "config reloaded", 1)
		s.until(on(journal, 1), "failed to reload", 0)
	})
	s.step("pages that only look", func() {
		for page, commands := range map[string][]string{
			"All seats are in use":                    {"leases", "usage", "denials", "kill"},
			"Clients intermittently lose their seats": {"monitor"},
			"A user was denied a seat":                {"policy"},
			"Upgrade a cluster":                       {"operator upgrade", "snapshot"},
		} {
			for _, command := range commands {
				s.sh(s.quote(page, "seatkeeper "+command))
			}
		}
	})
	s.step("mixed gossip", func() {
		setUp, rotate := s.blocks("Add a machine by hand"), s.quote("Two clusters share their gossip", "seatkeeper")
		s.sh(setUp[0] + "\nsed -i 's/expect: 3/expect: 1/; s/^join/#join/' node-4.yaml" + setUp[1])
		s.until(on("seatkeeper health --config "+nodeConfig, 4), "\n", 1)
		s.sh(on(editConfig("s/expect: 1/expect: 0/; s/#join/join/")+"; systemctl restart seatkeeper", 4))
		s.until("seatkeeper status", "belongs to another cluster", 1)
		s.sh(rotate)
		s.until("seatkeeper status", "belongs to another cluster", 0)

		keys := s.sh("seatkeeper operator gossip list-keys")
		s.sh(on("systemctl stop seatkeeper", 3))
		if out, err := s.try(rotate); err == nil || !strings.Contains(out, "start or remove it") {
			t.Errorf("a rotation without node-3: %s", out)
		}
		s.sh(on("systemctl start seatkeeper", 3)) // with the old key in its config
		s.healthy(3)
		s.until("seatkeeper operator gossip list-keys", keys, 1)
		s.until(on("SEATKEEPER_TOKEN_FILE=/root/admin.token seatkeeper doctor -q --config "+nodeConfig+" || true", 2), "WARN  gossip/key", 1)
	})
	s.step("another CA", func() {
		trust := "\nfor i in 1 2 3; do scp pki/ca.pem node-$i:/etc/seatkeeper/ca.pem; done\n" + on("chown seatkeeper: /etc/seatkeeper/*; systemctl reload seatkeeper", 1, 2, 3)
		s.sh("seatkeeper tls ca create --dir next; cat next/ca.pem >>pki/ca.pem" + trust)
		s.sh("for i in 1 2 3; do seatkeeper tls cert create node-$i --dir next --host node-$i.example.com; " + copyPair("next/node-$i", "node-$i") + "; done")
		s.sh("cp next/ca.pem pki" + trust)
		s.healthy(3)
	})
	s.step("mistakes", func() {
		s.sh(on(editConfig("/trusted_keys/d")+"; systemctl reload seatkeeper", 1, 2, 3))
		s.until("! seatkeeper license apply floating.lic", "seatkeeper license trust", 1)
		s.until(on("chown root "+nodeConfig+"; ! systemctl restart seatkeeper", 3), "chown seatkeeper: "+nodeConfig, 1)
	})
}
