//go:build linux

package e2e

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
	"github.com/seatkeeper/seatkeeper/fsm"
	chaos "github.com/seatkeeper/seatkeeper/jepsen/node"
)

// The tests in this file follow the sections of docs/operate/troubleshooting.md about nodes.

func TestProcedureNoLeader(t *testing.T) {
	p := startProcedure(t, "No leader")
	status := p.command("seatkeeper status") + " || echo exit $?"
	// A new node saves the access tokens within a second. It needs them to accept a token without a leader.
	p.waitForCount(onMachines("ls /var/lib/seatkeeper", 2, 3), "tokens", 2)
	p.sh(onMachines(powerCut, 2, 3))
	p.waitForOutput(status, "exit 2", "unreachable")
	p.succeeds(curlCheckout+" -i | tr A-Z a-z", " 503", "retry-after")
	p.sh(onMachines("ip rule add dport 7801 prohibit", 1, 2, 3) + "\n" + onMachines(boot, 2, 3))
	p.waitForOutput(p.command("seatkeeper doctor"), "FAIL  reach/raft", ":7801")
	p.waitForOutput("timeout 3 "+p.command("seatkeeper monitor", "NAME", "node-2"), "10.9.0.1:7801")
	p.succeeds(status, "exit 2")
	p.sh(onMachines("ip rule del dport 7801", 1, 2, 3))
	p.checkServing(3)
}

// installCA gives all nodes and the clients a CA that is valid for a year from the given time.
func (s *site) installCA(from time.Time) {
	s.t.Helper()
	cert, key, err := certs.MintCA("Seatkeeper CA", 365*24*time.Hour, from)
	if err == nil {
		_, _, err = certs.WritePair(filepath.Join(s.dir, "admin/dated"), cert, key)
	}
	if err != nil {
		s.t.Fatal(err)
	}
	s.sh(onMachines("cp /mnt/admin/dated-key.pem /etc/seatkeeper/ca-key.pem; cp /mnt/admin/dated.pem /etc/seatkeeper/ca.pem", 1, 2, 3) + "\ncp dated.pem ca.pem")
}

func TestProcedureCertificateHasExpired(t *testing.T) {
	p := startProcedure(t, "A certificate has expired")
	create := p.command("seatkeeper tls cert create", "node-1.example.com", "10.9.0.1")
	p.useOwnCertificate(1)
	for _, renew := range []string{p.command("seatkeeper tls cert renew"), "rm node-1*; " + create} {
		p.sh("rm -f redated*")
		p.redateCertificate("node-1", -48*time.Hour)
		p.fails(onMachines(restartNode, 1), "has expired")
		p.fails(onMachines(p.command("seatkeeper doctor")+" --config "+nodeConfig, 1), "FAIL  tls/dates", "expired on")
		p.sh("(cd pki; " + renew + ")\n" + copyPair("pki/node-1", "node-1"))
		p.sh(onMachines(p.command("systemctl enable"), 1))
		p.checkServing(3)
	}
}

func TestProcedureCAHasExpired(t *testing.T) {
	p := startProcedure(t, "A certificate has expired")
	p.sh(onMachines(powerCut, 1, 2, 3))
	p.installCA(time.Now().AddDate(-2, 0, 0))
	p.fails(onMachines("systemctl start seatkeeper", 1), "expired")
	p.fails(onMachines(p.command("seatkeeper doctor")+" --config "+nodeConfig, 1), "FAIL  tls/dates", "expired")
	p.sh("seatkeeper tls ca create --dir next; cat next/ca.pem >>ca.pem")
	p.sh(onMachines("cp /mnt/admin/ca.pem /mnt/admin/next/ca-key.pem /etc/seatkeeper;"+p.command("systemctl enable"), 1, 2, 3))
	p.checkServing(3)
	p.sh("cp next/ca.pem .\n" + onMachines("cp /mnt/admin/ca.pem /etc/seatkeeper"+reloadNode, 1, 2, 3))
	p.waitForOutput(p.command("seatkeeper doctor"), nothingFound)
}

// bootWithoutAddress boots machines without their IP addresses, and waits until each node logs that it is waiting to start.
func (s *site) bootWithoutAddress(machines ...int) {
	s.t.Helper()
	s.sh(onMachines(editConfig("s/0.0.0.0/10.9.0.$i/")+"; ip address flush eth0;"+boot, machines...))
	s.waitForCount(onMachines("grep -m1 'waiting to start' /var/log/journal", machines...), "\n", len(machines))
}

const addAddress = "ip address add 10.9.0.$i/16 dev eth0"

func TestProcedureNodeIsWaitingToStart(t *testing.T) {
	p := startProcedure(t, "A node is waiting to start")
	status := p.command("systemctl status")
	p.sh(onMachines(powerCut, 1, 2, 3))
	p.bootWithoutAddress(1, 2)
	p.succeeds(onMachines(status, 1), "waiting to start", "10.9.0.1")
	p.sh(onMachines(addAddress, 1, 2) + "\n" + onMachines(boot, 3))
	p.checkServing(3)

	p.sh(onMachines(powerCut, 1, 2, 3))
	p.installCA(time.Now().AddDate(0, 1, 0))
	p.sh(onMachines(boot, 1, 2, 3))
	p.waitForOutput(onMachines(status, 1), "waiting to start", "not valid")
	p.sh(onMachines("cd /root;"+p.command("seatkeeper tls ca create")+"; cp next/ca-key.pem next/ca.pem /etc/seatkeeper", 1))
	p.sh(onMachines("cp /mnt/node-1/root/next/ca-key.pem /mnt/node-1/root/next/ca.pem /etc/seatkeeper", 2, 3) + "\ncp /mnt/node-1/root/next/ca.pem .")
	p.checkServing(3)
	p.waitForOutput(p.command("seatkeeper doctor"), nothingFound)
	p.succeeds(p.joinCommand(4, ""), "has joined")
}

func TestProcedureLeaderCannotReachNode(t *testing.T) {
	p := startProcedure(t, "The leader cannot reach a node")
	doctor := p.command("seatkeeper doctor -q")
	block, unblock := blockPort(7801, 4, 1, 2, 3)
	p.sh(block)
	p.fails(p.joinCommand(4, ""), "has not added")
	p.waitForOutput("seatkeeper status -o json", "unreachable")
	p.waitForOutput(doctor, "FAIL  reach/raft", "10.9.0.4:7801")
	p.sh(unblock)
	p.waitForOutput(onMachines("seatkeeper health --config "+nodeConfig+" && echo succeeded", 4), "succeeded")

	p.sh(onMachines("systemctl stop seatkeeper;"+editConfig("/advertise/s/10.9.0.3:7801/10.9.0.33:7801/")+restartNode, 3))
	p.waitForOutput(doctor, "FAIL  reach/raft", "10.9.0.33:7801")
	p.sh(onMachines(editConfig("s/10.9.0.33/10.9.0.3/")+restartNode, 3))
	p.waitForOutput("seatkeeper operator autopilot state", "Healthy: true\nFailure Tolerance: 1")
	p.checkSeatKept()
}

func TestProcedureNodeDoesNotCatchUp(t *testing.T) {
	p := startProcedure(t, "A node does not catch up")
	p.sh(onMachines("ip link set eth0 gso_max_segs 1", 1, 2, 3) + "\nip link set node-3 mtu 1000")
	p.signLargeLicense("L-2")
	p.sh("seatkeeper license apply large.lic --timeout 1m")
	p.waitForOutput(p.command("seatkeeper operator autopilot state"), "Healthy: false")
	p.waitForOutput(p.command("seatkeeper doctor -q"), "WARN  lag/stalled: node-3 has not advanced", "FAIL  reach/mtu")
	p.waitForOutput(onMachines(printJournal, 1), "failed to appendEntries")
	p.sh("ip link set node-3 mtu 1500")
	p.checkServing(3)
	p.waitForCount(p.command("seatkeeper doctor -q"), "lag/stalled", 0)
}

// restartEachAfter runs a script on each of the three nodes in turn, and restarts the node.
func (s *site) restartEachAfter(script string) {
	s.t.Helper()
	for machine := 1; machine <= 3; machine++ {
		s.sh(onMachines(script+restartNode, machine))
		s.waitUntilHealthy(3)
	}
}

// diagnoseDisk waits until the doctor on a node reports a finding.
func (s *site) diagnoseDisk(machine int, finding string) {
	s.t.Helper()
	p := s.procedure("A disk is full, slow or failing")
	p.waitForOutput(onMachines(p.command("seatkeeper doctor"), machine), finding)
}

func TestProcedureDiskIsFull(t *testing.T) {
	p := startProcedure(t, "The disk is full or nearly full")
	// Only the next backup ends the alarm about one that lacks history.
	p.restartEachAfter(editConfig(`s|^data_dir: .*|&\nbackups: {every: 1m}|`))
	p.makeLeader(1)

	const fill = "mount -o remount,size=200m /var/lib; fallocate -l $(($(df --output=avail /var/lib | tail -1) - 12000))K /var/lib/other"
	p.sh(onMachines(fill, 1))
	p.diagnoseDisk(1, "FAIL  disk/space")
	p.waitForCount("seatkeeper operator autopilot state", "Leader: node-1", 0)
	p.sh(onMachines(fill, 2, 3))
	p.waitForOutput(asClient("seatkeeper run cad --timeout 2s -- true"), "disk")
	p.waitForOutput(curlCheckout, `"reason":"overloaded"`, `"detail":"disk_full"`)
	p.waitForOutput(p.command("seatkeeper doctor -q"), "not all of the usage history")
	p.checkSeatKept()

	p.sh(onMachines("! cat /dev/zero >>/var/lib/other", 3))
	p.fails(onMachines(restartNode, 3), "is full")
	p.diagnoseDisk(3, "FAIL  disk")
	p.succeeds(onMachines(p.command("du"), 3), "/var/lib/seatkeeper")
	p.sh(onMachines("rm /var/lib/other; mount -o remount,size=20g /var/lib", 1, 2, 3))
	p.sh(onMachines(p.command("systemctl enable"), 3))
	p.waitForOutput(p.command("seatkeeper doctor -q"), nothingFound)
	p.waitForCount("seatkeeper status", "alarm", 0)
	p.checkServing(3)
}

// moveToNewDisk moves a node's data directory to an ext4 file system of its own.
func (s *site) moveToNewDisk(machine int) {
	s.t.Helper()
	s.sh(onMachines(`systemctl stop seatkeeper; truncate -s 10G /var/image; mkfs.ext4 -q -N 1000 -O ^has_journal,^resize_inode /var/image
		mkdir /var/disk; mount -o loop /var/image /var/disk; cp -a /var/lib/seatkeeper /var/disk; mount --bind /var/disk /var/lib
		systemctl start seatkeeper`, machine))
}

func TestProcedureDiskIsSlow(t *testing.T) {
	p := startProcedure(t, "The disk is slow")
	p.sh(p.command("seatkeeper operator raft transfer-leader", "NAME", "node-2"))
	p.succeeds("seatkeeper operator autopilot state", "Leader: node-2")
	id := p.memberID(1)
	p.moveToNewDisk(1)
	p.checkServing(3)
	p.succeeds(listPeers, id)
}

func TestProcedureDiskIsFailing(t *testing.T) {
	p := startProcedure(t, "The disk is failing")
	p.moveToNewDisk(2)
	p.waitUntilHealthy(3)
	p.sh(onMachines("chattr -R +i /var/lib/seatkeeper", 2)) // every write fails from now on
	p.sh(asClient("seatkeeper run cad --timeout 1m -- true"))
	p.waitForOutput(onMachines("systemctl status seatkeeper", 2), "exited with", "/var/lib/seatkeeper")
	p.diagnoseDisk(2, "FAIL  disk")
	p.replaceNode(2)
	p.checkServing(3)
}

// makeStateDiverge changes the host name of ann's checkout in a node's Raft log, to simulate memory corruption, and
// restarts the node.
func (s *site) makeStateDiverge(machine int) {
	s.t.Helper()
	s.sh(onMachines(powerCut+"; mv /var/lib/seatkeeper /root/data", machine))
	name := fmt.Sprint("node-", machine)
	dir, err := storage.Open(filepath.Join(s.dir, name, "root/data"), name, hclog.NewNullLogger())
	if err != nil {
		s.t.Fatal(err)
	}
	last, err := dir.Log.LastIndex()
	var changed []*raft.Log
	for index := uint64(1); index <= last; index++ {
		entry := &raft.Log{}
		err = errors.Join(err, dir.Log.GetLog(index, entry))
		if changed != nil || bytes.Contains(entry.Data, []byte("ws1")) {
			entry.Data = bytes.ReplaceAll(entry.Data, []byte("ws1"), []byte("ws9"))
			if entry.Type == raft.LogCommand { // a version byte and a checksum precede the payload
				binary.BigEndian.PutUint32(entry.Data[1:], crc32.Checksum(entry.Data[5:], fsm.CRCTable))
			}
			changed = append(changed, entry)
		}
	}
	if err != nil || changed == nil {
		s.t.Fatalf("cannot find the checkout in the log: %v", err)
	}
	if err := errors.Join(dir.Log.DeleteRange(changed[0].Index, last), dir.Log.StoreLogs(changed), dir.Close()); err != nil {
		s.t.Fatal(err)
	}
	s.sh(onMachines("mv /root/data /var/lib/seatkeeper; chown -R seatkeeper: /var/lib/seatkeeper;"+boot, machine))
}

func TestProcedureStateHasDiverged(t *testing.T) {
	p := startProcedure(t, "The state of a node has diverged")
	p.makeStateDiverge(3)
	p.waitForPermanentExit(3, "this node's replicated state has diverged")
	p.waitForOutput(p.command("seatkeeper status"), "its replicated state differs")
	p.fails(onMachines("systemctl start seatkeeper", 3), "diverged")
	p.sh(onMachines(p.command("mv")+";"+p.command("systemctl enable"), 3))
	p.sh(p.command("seatkeeper operator raft replace-peer"))
	p.waitForCount(p.command("seatkeeper status"), "alarm", 0)
	p.succeeds(p.command("seatkeeper debug bundle"), "from 3 nodes")
	p.checkServing(3)
}

func TestProcedureNoQuorumAgreesOnState(t *testing.T) {
	for _, tie := range []string{"the third node starts", "the third node is lost"} {
		t.Run(tie, func(t *testing.T) {
			p := startProcedure(t, "No quorum agrees on the state")
			p.sh(onMachines(powerCut, 2))
			p.makeStateDiverge(3)
			p.waitForOutput("seatkeeper status", "no quorum agrees on one")
			p.fails(asClient("seatkeeper run cad --timeout 2s -- true"))
			if tie == "the third node starts" {
				p.sh(onMachines(boot, 2))
				p.waitForPermanentExit(3, "has diverged")
				p.checkSeatKept()
				p.sh(asClient("seatkeeper run cad --timeout 1m -- true"))
				return
			}
			p.succeeds(onMachines(printJournal, 1), "leading")
			p.sh(onMachines("systemctl stop seatkeeper", 3))
			p.recoverFrom(1)
			p.rebuild(2, 3)
			p.checkSeatKept()
			p.succeeds("seatkeeper leases", "ws1")
		})
	}
}

// setClocks sets the wall clocks of running nodes to the true time plus jump.
func (s *site) setClocks(jump time.Duration, machines ...int) {
	s.t.Helper()
	namespace, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/pid_for_children", s.pid))
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, machine := range machines {
		inside := strings.TrimSpace(s.sh(onMachines("cat /var/pid", machine)))
		err := fmt.Errorf("node-%d is not running", machine)
		for _, dir := range processes {
			if its, _ := os.Readlink(dir + "/ns/pid"); its != namespace {
				continue
			}
			pid, _ := strconv.Atoi(filepath.Base(dir))
			if status, _ := os.ReadFile(dir + "/status"); bytes.Contains(status, fmt.Appendf(nil, "%d\t%s\nNSpgid", pid, inside)) {
				err = chaos.JumpClock(pid, jump)
			}
		}
		if err != nil {
			s.t.Fatal(err)
		}
	}
}

func TestProcedureClockIsWrong(t *testing.T) {
	if runtime.GOARCH != "amd64" {
		t.Skip(chaos.ErrNoClock)
	}
	p := startProcedure(t, "A clock is wrong")
	const jump = 3 * 365 * 24 * time.Hour
	status := p.command("seatkeeper status")
	checkout := asClient("seatkeeper run mesh --timeout 1m -- true")
	// curl skips certificate verification (-k), because nodes whose clocks are ahead may have certificates that are not valid
	// yet.
	const unverifiedStatus = `curl -skL -H "Authorization: Bearer $(cat client.token)" https://10.9.0.1:7800/v1/status`
	p.sh(applyLicenseCommands("L-2", "mesh", "expiry: "+dayFromNow(365)))
	p.sh("seatkeeper token create --role viewer --expires-in 90d >expiring.token")
	const withExpiringToken = "(unset SEATKEEPER_CONFIG; SEATKEEPER_TOKEN_FILE=expiring.token seatkeeper leases)"

	p.setClocks(10*time.Minute, 3)
	p.waitForOutput(status+" | grep alarm", "node-3", "clock")
	p.setClocks(0, 3)
	p.waitForCount(status, "alarm", 0)

	p.setClocks(jump, 1, 2, 3)
	p.waitForOutput(unverifiedStatus, "while the nodes were running")
	p.setClocks(0, 1, 2, 3)
	p.waitForCount(status, "alarm", 0)
	p.sh(checkout)

	p.sh(onMachines(powerCut, 1, 2, 3))
	p.bootWithoutAddress(1, 2, 3)
	p.setClocks(jump, 1, 2, 3)
	p.sh(onMachines(addAddress, 1, 2, 3))
	p.waitForOutput(unverifiedStatus, time.Now().Add(jump).UTC().Format(`"2006-01-`))
	p.setClocks(0, 1, 2, 3)
	p.waitForOutput(status, "is ahead of the nodes' clocks")
	p.waitForOutput("seatkeeper doctor -q", "is ahead of the nodes' clocks", "operator confirm-date")
	p.fails(checkout, "license_expired", time.Now().Add(jump).UTC().Format("2006-"))
	p.fails(withExpiringToken, "expired")
	p.sh(p.command("seatkeeper operator confirm-date", "2026-12-28", dayFromNow(0)))
	p.sh(checkout)
	p.sh(withExpiringToken)
	p.waitForCount(status, "alarm", 0)
	p.checkServing(3)
}

func TestProcedureTwoClustersShareGossipKey(t *testing.T) {
	p := startProcedure(t, "Two clusters share their gossip")
	const alarm = "belongs to another cluster"
	p.sh(onMachines("seatkeeper init", 4))
	p.sh(onMachines(editConfig(`s|^  key: .*|$(grep '^  key: ' /mnt/node-1/etc/seatkeeper.yaml)|`)+";"+addConfig("join: [10.9.0.1:7802]")+restartNode, 4))
	p.waitForOutput("seatkeeper status", alarm)
	p.sh(onMachines(editConfig("/^join/d"), 4))
	p.sh(p.command("seatkeeper operator gossip rotate-key"))
	p.waitForCount("seatkeeper status", alarm, 0)
	p.waitForCount(onMachines("seatkeeper status --config "+adminConfig, 4), alarm, 0)
	p.sh(onMachines(editConfig(`s|^  key: .*|  key: $(cat /mnt/admin/gossip.key)|`)+restartNode, 1, 2, 3))
	p.checkServing(3)
	p.waitForOutput("seatkeeper doctor -q", nothingFound)
}
