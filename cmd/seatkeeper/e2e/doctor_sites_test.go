//go:build linux

package e2e

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/notify"
)

var doctorInFull = flag.Bool("doctor-in-full", false, "try doctor on every fault and every healthy site, not on the first few")

const (
	reloadNode       = "\nsystemctl reload seatkeeper"
	restartNode      = "\nsystemctl restart seatkeeper"
	restoreGoodFiles = "\ncp -a /root/good/* /etc/seatkeeper"
	// doctorOnNode runs doctor on node 3, with that node's config.
	doctorOnNode = `ssh node-3 "SEATKEEPER_TOKEN=$SEATKEEPER_TOKEN seatkeeper doctor -q --config ` + nodeConfig + `"`
)

// siteFault describes a fault on real machines, and the shell commands that cause it and fix it.
type siteFault struct {
	name        string
	inject, fix string
	doctor      string // the doctor command, if it is not "seatkeeper doctor -q"
	finding     string // a pattern for the problem and the remedy that doctor must report
	misleading  string // a pattern for misleading advice, which doctor must not give
	alarm       string // the expected alarm in the output of "seatkeeper status"
}

func addConfig(line string) string { return "echo '" + line + "' >>" + nodeConfig }

// applyLicenseCommands returns shell commands that install a license. For each element of lines, the license has one
// entry with five seats of the feature and those additional attributes.
func applyLicenseCommands(id, feature string, lines ...string) string {
	document := "seatkeeper-license/1\nlicense: " + id + "\nvendor: " + dev.DevVendorName + "\ntenant: default\ncluster: any\nissued: 2020-01-01\n"
	for i, line := range lines {
		document += fmt.Sprintf("\nfeature: %s\nversion: 1.0\ncount: 5\nserial: %s-%d\n%s\n", feature, id, i, line)
	}
	return fmt.Sprintf("printf '%s' >%s.txt; seatkeeper license sign %[2]s.txt --key vendor.signer.key --out %[2]s.lic; seatkeeper license apply %[2]s.lic\n", document, id)
}

func dayFromNow(days int) string { return time.Now().UTC().AddDate(0, 0, days).Format(time.DateOnly) }

// startFourthNode returns shell commands that start a fourth node with the config of node 1, modified by a sed script.
func startFourthNode(change string) string {
	return `test -e pki/node-4.pem || seatkeeper tls cert create node-4 --dir pki --host node-4.example.com
		sed '/^join/!s/node-1/node-4/g; ` + change + `' node-1.yaml >node-4.yaml
		scp node-4.yaml node-4:` + nodeConfig + "; scp pki/ca.pem node-4:/etc/seatkeeper/ca.pem\n" + copyPair("pki/node-4", "node-4") + "\n" + onMachines(restartNode, 4)
}

var removeFourthNode = onMachines("systemctl stop seatkeeper; rm -r /var/lib/seatkeeper", 4) + `
	id=$(seatkeeper operator raft list-peers | grep node-4.example | grep -oE 'node-.-[0-9a-f]{8}')
	until seatkeeper operator raft remove-peer $id; do sleep 1; done`

// siteFaults are the faults that doctor must diagnose. They are injected in order on the same machines, so a fault that the test
// does not undo must come last.
var siteFaults = []siteFault{
	{name: "rotation without chown", inject: `seatkeeper tls cert renew node-3 --dir pki
		scp pki/node-3-key.pem node-3:/etc/seatkeeper/node-key.pem; scp pki/node-3.pem node-3:/etc/seatkeeper/node.pem;` + onMachines(reloadNode, 3),
		finding: `FAIL  tls/reload: node node-3.*permission denied.*chown`, alarm: "certificate on disk cannot be loaded", fix: onMachines("chown seatkeeper: /etc/seatkeeper/*", 3)},
	{name: "MTU mismatch", inject: onMachines("ip link set eth0 gso_max_segs 1", 1, 2, 3) + "\nip link set node-3 mtu 1000",
		finding: `FAIL  reach/mtu: small packets from node-1 reach node-3.*the same MTU`, misleading: "firewall|hung|closed the connection", alarm: "(MTU mismatch)", fix: "ip link set node-3 mtu 1500"},
	{name: "data directory gone", inject: onMachines("mv /var/lib/seatkeeper /var/lib/moved", 3),
		finding: `FAIL  disk/gone: node node-3.*move it back`, misleading: "disk has failed", alarm: "data directory is missing", fix: onMachines("mv /var/lib/moved /var/lib/seatkeeper", 3)},
	{name: "half of the seats expire", inject: applyLicenseCommands("L-2", "mesh", "expiry: never", "expiry: "+dayFromNow(3)), doctor: doctorOnNode,
		finding: `WARN  licence: .*expires within . days.*5 of 10 seats of mesh 1.0.*ask the vendor`, fix: applyLicenseCommands("L-3", "mesh", "expiry: never\nstart: "+dayFromNow(4))},
	{name: "Raft port", doctor: "seatkeeper doctor -q --addr https://node-1.example.com:7801", finding: `FAIL  api: \S+ is a Raft port.*7800`, misleading: "hung|closed the connection|tls"},

	{name: "gossip port", doctor: "seatkeeper doctor -q --addr https://node-1.example.com:7802", finding: `FAIL  api: \S+ is a gossip port.*7800`, misleading: "hung|closed the connection|tls"},
	{name: "plain text to TLS", doctor: "SEATKEEPER_CACERT= seatkeeper doctor -q --addr node-1.example.com:7800", finding: `FAIL  tls: .*requires TLS.*https://`},
	{name: "name that is not in the certificate", doctor: "seatkeeper doctor -q --addr https://10.9.0.1:7800", finding: `FAIL  tls/name: .*not valid for 10.9.0.1.*--host`},
	{name: "another CA", doctor: "test -d other || seatkeeper tls ca create --dir other; seatkeeper doctor -q --cacert other/ca.pem", finding: `FAIL  tls/chain: .*does not trust.*SEATKEEPER_CACERT`},
	{name: "no token", doctor: "SEATKEEPER_TOKEN= seatkeeper doctor -q", finding: `FAIL  token: .*SEATKEEPER_TOKEN`},
	{name: "key does not match the certificate", inject: "scp pki/node-1-key.pem node-3:/etc/seatkeeper/node-key.pem\n" + onMachines("chown seatkeeper: /etc/seatkeeper/*", 3),
		finding: `FAIL  tls/reload: node node-3.*does not match.*matching certificate and key`, fix: onMachines(restoreGoodFiles, 3)},
	{name: "world-readable key", inject: onMachines("chmod 644 /etc/seatkeeper/node-key.pem", 3), doctor: doctorOnNode, finding: `FAIL  tls/mode: .*chmod 600`, fix: onMachines(restoreGoodFiles, 3)},
	{name: "reload of a bad config", inject: onMachines(addConfig("lgo: {}")+reloadNode, 3),
		finding: `FAIL  config/reload: node node-3.*lgo.*config validate`, alarm: "config file is invalid", fix: onMachines(restoreGoodFiles+reloadNode, 3)},
	{name: "trusted_keys missing", inject: onMachines(editConfig("/trusted_keys/d")+reloadNode, 3),
		finding: `FAIL  config/trusted_keys: .*none on node-3.*same trusted_keys`, alarm: "trusted_keys differ on node-3", fix: onMachines(restoreGoodFiles+reloadNode, 3)},
	{name: "backup directory missing", inject: onMachines(editConfig("s|^data_dir: .*|&\\nbackups: {dir: /var/backups}|")+restartNode, 3),
		finding: `FAIL  backup: node node-3.*/var/backups.*make sure that backups.dir exists`, alarm: "cannot write backups", fix: onMachines("install -d -o seatkeeper /var/backups", 3)},
	{name: "another gossip key", inject: onMachines(editConfig("/^gossip/s|key: .*|key: $(head -c 32 /dev/urandom | base64)}|")+reloadNode, 3),
		finding: `FAIL  gossip/key: .*on node-3.*same gossip.key`, fix: onMachines(restoreGoodFiles+restartNode, 3)},
	{name: "another raft.timeout", inject: onMachines(editConfig("s/raft: {/raft: {timeout: 900ms, /")+restartNode, 3),
		finding: `WARN  raft/timeout: .*900ms on node-3.*same raft.timeout`, fix: onMachines(restoreGoodFiles+restartNode, 3)},
	{name: "dead join address", inject: onMachines(editConfig("/^join/s/node-3/node-5/")+restartNode, 3),
		finding: `WARN  reach/join: .*node-5.*remove the address from join`, fix: onMachines(restoreGoodFiles+restartNode, 3)},
	{name: "low open file limit", inject: onMachines("ulimit -n 1024"+restartNode, 3), finding: `WARN  limits: node-3 can open 102.*LimitNOFILE`, fix: onMachines(restartNode, 3)},
	{name: "API on loopback", inject: onMachines(editConfig("s/0.0.0.0:7800/127.0.0.1:7800/")+restartNode, 3), doctor: doctorOnNode,
		finding: `FAIL  bind: bound to loopback only: node-3.*0.0.0.0`, fix: onMachines(restoreGoodFiles+restartNode, 3)},
	{name: "Raft blocked one way", inject: onMachines("ip rule add to 10.9.0.3 dport 7801 prohibit", 2),
		finding: `FAIL  reach/raft: node-2 cannot reach node-3.*one direction is blocked`, fix: onMachines("ip rule del to 10.9.0.3", 2)},
	{name: "gossip under an old address", inject: onMachines(editConfig("/^gossip/s/node-3.example.com/10.9.0.33/")+restartNode, 3),
		finding: `FAIL  reach/moved: node-3 is now at .*10.9.0.33`, misleading: "firewall", fix: onMachines(restoreGoodFiles+restartNode, 3)},
	{name: "node down", inject: onMachines("systemctl power-cut", 3), finding: `FAIL  reach: node-3\S* is unreachable from all other nodes.*start the node`, fix: onMachines(restartNode, 3)},
	{name: "no quorum", inject: onMachines("systemctl power-cut", 2, 3), finding: `FAIL  quorum: no leader: 1 of 3.*start the missing`, fix: onMachines(restartNode, 2, 3)},
	{name: "disk nearly full", inject: onMachines("mount -o remount,size=200m /var/lib; fallocate -l $(($(df --output=avail /var/lib | tail -1) - 10000))K /var/lib/other", 3),
		finding: `FAIL  disk/space: node-3.*free space`, alarm: "nearly full", fix: onMachines("rm /var/lib/other; mount -o remount,size=20g /var/lib", 3)},
	{name: "non-voting node", inject: startFourthNode(""), finding: `WARN  quorum/vote: node node-4.*bootstrap_expect.*restart it`, fix: removeFourthNode},
	{name: "duplicate node name", inject: startFourthNode("s/^name: .*/name: node-3/"),
		finding: `FAIL  cluster/name: two nodes are named node-3.*unique name`, alarm: "two nodes are named", fix: removeFourthNode},
	{name: "all seats taken", inject: "seatkeeper checkout cad -n 4 --user bob --host ws2", finding: `WARN  pool: cad.*has no free seat: 5 of 5 in use.*seatkeeper leases`, fix: "seatkeeper kill --user bob"},
}

// newTmpfsSite starts simulated machines whose disks are in memory, so that doctor does not report problems with the test
// machine's disk.
func newTmpfsSite(t *testing.T, changes ...string) *site {
	s := newSite(t)
	s.sh(onMachines("mount -t tmpfs -o size=20g disk /var/lib", 1, 2, 3, 4, 5))
	s.install(changes...)
	return s
}

const nothingFound = "0 failed, 0 warnings"

func TestDoctorReportsEachFaultInjectedIntoASite(t *testing.T) {
	s := newTmpfsSite(t)
	s.waitUntilHealthy(3)
	s.sh(onMachines("cp -a /etc/seatkeeper /root/good", 3))
	s.makeLeader(1)
	faults := siteFaults
	if !*doctorInFull {
		faults = faults[:5]
	}
	for _, f := range faults {
		passed := t.Run(f.name, func(t *testing.T) {
			here := *s
			here.t = t
			here.checkFault(f)
		})
		if !passed {
			return // stop after a failed subtest, because its injected fault may remain and break the later subtests
		}
	}
}

func (s *site) checkFault(f siteFault) {
	s.sh(f.inject)
	eventually(s.t, "doctor to report the fault", func() error {
		out, _ := s.try(cmp.Or(f.doctor, "seatkeeper doctor -q"))
		s.t.Log(out)
		out = strings.ReplaceAll(out, "\n      do:", " do:")
		if !regexp.MustCompile(f.finding).MatchString(out) || f.misleading != "" && regexp.MustCompile(f.misleading).MatchString(out) {
			return fmt.Errorf("want %s and not %q", f.finding, f.misleading)
		}
		return nil
	})
	if f.alarm != "" {
		s.waitForCount("seatkeeper status | grep -m1 -F '"+f.alarm+"'", "alarm: ", 1)
	}
	if f.fix != "" {
		s.sh(f.fix)
		s.waitForCount("seatkeeper doctor -q", nothingFound, 1)
	}
}

func TestDoctorReportsNoProblemsOnHealthySites(t *testing.T) {
	sites := []struct {
		name    string
		nodes   int
		changes []string // pairs of old and new text that modify the manual's installation commands
		past    func(*site)
	}{
		{name: "as installed", nodes: 3},
		{name: "one node", nodes: 1, changes: singleNodeChanges},
		{name: "plain text", nodes: 3, changes: []string{"tls: {", "insecure: true\nacl: {required: true}\n#", "https://", "http://", "export SEATKEEPER_CACERT", "#",
			" --client-cert pki/node-1.pem --client-key pki/node-1-key.pem", ""}},
		{name: "backups and a hook", nodes: 3, changes: []string{"tls: {", "backups: {dir: /var/cache/seatkeeper}\nnotify: {command: [cat]}\ntls: {"}},
		{name: "grown to five", nodes: 5, past: func(s *site) {
			s.sh(onMachines(editConfig("s/expect: 3/expect: 5/"), 1))
			s.addMachineByHand(4)
			s.addMachineByHand(5)
		}},
		{name: "after a power cut", nodes: 3, past: func(s *site) {
			s.sh(onMachines("systemctl power-cut", 1, 2, 3) + "\n" + onMachines("systemctl boot", 1, 2, 3))
		}},
		{name: "after a rotation", nodes: 3, past: func(s *site) {
			s.sh("seatkeeper tls cert renew node-2 --dir pki\n" + copyPair("pki/node-2", "node-2") + "\n" + onMachines(reloadNode, 2))
		}},
		{name: "a small MTU everywhere", nodes: 3, past: func(s *site) {
			s.sh(onMachines("ip link set eth0 mtu 1280 gso_max_segs 1", 1, 2, 3) + "\nfor i in 1 2 3; do ip link set node-$i mtu 1280; done")
		}},
		{name: "renewed licenses", nodes: 3, past: func(s *site) {
			s.sh(applyLicenseCommands("L-2", "mesh", "expiry: "+dayFromNow(-365), "start: "+dayFromNow(-364)+"\nexpiry: "+dayFromNow(3), "expiry: never\nstart: "+dayFromNow(4)))
			s.sh(applyLicenseCommands("L-3", "solver", "expiry: "+dayFromNow(3), "expiry: never\nstart: "+dayFromNow(-10)))
		}},
		{name: "a program that crashed", nodes: 3, past: func(s *site) {
			s.sh(applyLicenseCommands("L-2", "brief", "expiry: never\nprofile: lifespan 1s grace 1s") + "seatkeeper checkout brief --user eve --host laptop")
			s.waitForCount("seatkeeper leases", " eve ", 0)
		}},
	}
	if t.Parallel(); !*doctorInFull {
		sites = sites[:1]
	}
	for _, c := range sites {
		t.Run(c.name, func(t *testing.T) {
			s := newTmpfsSite(t, c.changes...)
			if c.past != nil {
				s.waitUntilHealthy(3)
				c.past(s)
			}
			s.waitUntilHealthy(c.nodes)
			// Run doctor four times concurrently. The fourth run uses node-1's config, and reaches one node at two addresses. On
			// a busy machine, a node can be slow to respond, so the test retries and logs every attempt.
			doctors := strings.Repeat("seatkeeper doctor -q & ", 3) + strings.Replace(doctorOnNode, "node-3", "node-1", 1) + " & wait"
			if c.nodes == 1 {
				s.sh("SEATKEEPER_ADDR=${SEATKEEPER_ADDR%%,*}")
			}
			clean := regexp.MustCompile(fmt.Sprintf(`^(%s, \d+ ok; %s answered\n){4}$`, nothingFound, cli.Plural(c.nodes, "node")))
			eventually(t, "four clean reports", func() error {
				out := s.sh(doctors)
				if t.Log(out); !clean.MatchString(out) {
					return fmt.Errorf("want %s", clean)
				}
				return nil
			})
		})
	}
}

// A notification cannot be delivered at first. It must be delivered later with the same ID, even though the leader has
// failed and the license that caused it has been removed.
func TestPendingNotificationIsDeliveredAfterALeaderFailure(t *testing.T) {
	s := newTmpfsSite(t)
	s.waitUntilHealthy(3)
	s.sh("mkdir -m 777 /mnt/hook; install -m 666 /dev/null /mnt/hook/tried\n" +
		onMachines(addConfig(`notify: {command: "tee -a /mnt/hook/tried /mnt/hook/up/got"}`)+reloadNode, 1, 2, 3))
	s.makeLeader(1)
	s.sh(applyLicenseCommands("L-2", "mesh", "expiry: never", "expiry: "+dayFromNow(3)))
	s.waitForCount("seatkeeper status | grep -m1 'cannot deliver notifications'", "alarm", 1)
	s.sh("seatkeeper license remove L-2\n" + onMachines("systemctl power-cut", 1) + "\nmkdir -m 777 /mnt/hook/up")
	s.waitForCount("grep -m1 licence_ends /mnt/hook/up/got", "5 of 10 seats of mesh", 1)
	var notice notify.Notice
	if out := s.sh("grep licence_ends /mnt/hook/tried | sort -u"); json.Unmarshal([]byte(out), &notice) != nil || notice.ID == "" {
		t.Errorf("the delivery attempts are not all for the same notification:\n%s", out)
	}
	s.waitForCount(onMachines("seatkeeper config test-notify "+nodeConfig, 2)+"\ncat /mnt/hook/up/got", "test notification from node node-2", 1)
}
