//go:build linux

package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

const fenceAlarm = "are blocked for up to"

// recoverFrom follows the manual's steps for a lost quorum: it stops a surviving node, recovers the cluster from that node's
// data, and waits until the node is the leader.
func (s *site) recoverFrom(machine int) {
	s.t.Helper()
	p := s.procedure("Recover from a lost quorum")
	p.sh(onMachines(p.command("systemctl stop"), machine))
	p.succeeds(onMachines(p.command("seatkeeper operator recover --config /etc/seatkeeper/seatkeeper.yaml --dry-run"), machine), "term", "index")
	p.sh(onMachines(withConfirmation(p.command("seatkeeper operator recover --config /etc/seatkeeper/seatkeeper.yaml")), machine))
	p.sh(onMachines(p.command("systemctl enable")+"; ls -d /var/lib/seatkeeper/before-recovery-*", machine))
	p.waitForOutput(p.command("seatkeeper status"), " leader ", fenceAlarm)
}

// rebuild starts the other nodes of a recovered cluster with empty data directories.
func (s *site) rebuild(machines ...int) {
	s.t.Helper()
	p := s.procedure("Recover from a lost quorum")
	p.sh(onMachines(p.command("mv")+";"+p.command("systemctl enable"), machines...))
	p.waitForOutput(p.command("seatkeeper operator autopilot state"), "Healthy: true\nFailure Tolerance: 1")
}

// wantFenced verifies that the cluster refuses a checkout, as it must for some time after a restore or recovery.
func (s *site) wantFenced(feature string) {
	s.t.Helper()
	s.fails(asClient("seatkeeper run "+feature+" --user bob -- true"), "checkouts resume in")
}

func TestProcedureRecoverFromLostQuorum(t *testing.T) {
	for name, machines := range map[string][]int{"from the first node": {1, 2, 3}, "from a node that joined": {3, 1, 2}} {
		t.Run(name, func(t *testing.T) {
			p := startProcedure(t, "Recover from a lost quorum")
			survivor, lost := machines[0], machines[1:]
			p.sh(asClient("seatkeeper run cad --user early -- true"))
			p.checkSeatKept()
			p.sh(onMachines(p.command("systemctl disable"), lost...))
			p.recoverFrom(survivor)
			p.wantFenced("cad")
			p.rebuild(lost...)
			p.sh("seatkeeper snapshot save recovered.snap")
			p.succeeds(p.command("seatkeeper license list"), "L-1")
			p.succeeds(p.command("seatkeeper token list"), "client")
			p.waitForOutput("seatkeeper usage", " early ")
			p.checkSeatKept()
		})
	}
}

func TestProcedureRecoveryFromLostQuorumFails(t *testing.T) {
	p := startProcedure(t, "If the recovery fails")
	recovery := onMachines("seatkeeper operator recover --yes --config "+nodeConfig, 3)
	p.fails(recovery, "stop the server first")
	p.sh(onMachines("systemctl stop seatkeeper", 3))
	p.fails(recovery, "the cluster still has a quorum")

	p.sh(onMachines(powerCut, 1, 2))
	p.sh(recovery)
	p.sh(onMachines("systemctl start seatkeeper", 1, 2))
	p.checkSeatKept()
	p.sh(onMachines(boot, 3))
	p.waitForPermanentExit(3, "the recovery was abandoned")
	p.sh(onMachines(startEmpty, 3))
	p.replaceOnSameMachine(3)
	p.checkServing(3)

	// The abandoned recovery saved the old data in before-recovery-*. Lose all other data, and recover from that copy.
	p.sh(onMachines(powerCut+"; rm -r /var/lib/seatkeeper", 1, 2, 3))
	p.sh(onMachines("install -d -m 700 -o seatkeeper /var/lib/seatkeeper; mv /var/lib/seatkeeper.old/before-recovery-*/* /var/lib/seatkeeper", 3))
	p.recoverFrom(3)
	p.checkSeatKept()
}

func TestProcedureOldNodesMustBeWipedToRejoinARecoveredCluster(t *testing.T) {
	p := startProcedure(t, "Old nodes after a recovery")
	p.sh(onMachines(powerCut, 1, 2))
	p.recoverFrom(3)
	for _, machine := range []int{1, 2} {
		p.sh(onMachines(boot, machine))
		p.waitForPermanentExit(machine, "the cluster was recovered without this node")
		p.fails(onMachines("test -e /var/lib/seatkeeper/spent; systemctl start seatkeeper", machine), "recovered")
		p.sh(onMachines(startEmpty, machine))
	}
	p.waitUntilHealthy(3)
	p.checkSeatKept()
}

// backUp follows the manual to save a backup of the cluster to a file named FILE.
func (s *site) backUp() {
	s.t.Helper()
	p := s.procedure("Back up the cluster")
	p.sh(p.command("seatkeeper snapshot save"))
	p.sh(p.command("seatkeeper snapshot inspect"))
}

func TestProcedureRestoreBackup(t *testing.T) {
	p := startProcedure(t, "Restore a backup")
	p.sh(asClient("seatkeeper run cad --user early -- true"))
	p.backUp()
	p.sh(applyLicenseCommands("L-2", "mesh", "expiry: never") + "seatkeeper token create --role client >client.token")
	p.sh(p.command("seatkeeper snapshot restore FILE --history-only"))
	p.sh(asClient("seatkeeper run mesh -- true"))

	p.sh(onMachines(powerCut, 3))
	p.sh(p.command("seatkeeper snapshot inspect"))
	p.sh(withConfirmation(p.command("seatkeeper snapshot restore FILE")))
	p.waitForOutput(p.command("seatkeeper status"), fenceAlarm)
	// The checkout is refused because of the restore, not because its access token is newer than the backup.
	p.wantFenced("cad")
	p.sh(onMachines(boot, 3))
	p.waitUntilHealthy(3)
	p.makeLeader(3)
	p.waitForCount("seatkeeper license list", "L-2", 0)
	p.waitForCount("seatkeeper usage", " early ", 1)
	p.checkSeatKept()
}

// tokenDescriptions makes "token list" print only the descriptions. Its table also names the token that created each token.
const tokenDescriptions = " -o json | jq -r .tokens[].description"

func TestProcedureRestoreIntoNewCluster(t *testing.T) {
	p := startProcedure(t, "Restore into a new cluster")
	const clusterID = "seatkeeper status -o json | jq -r .cluster_id"
	lostID := p.sh(clusterID)
	p.sh(asClient("seatkeeper run cad --user early -- true") + "\nseatkeeper token create --role viewer -o json >unwanted.json")
	p.backUp()
	p.sh(onMachines(powerCut, 1, 2, 3))

	// Machines 1 and 2 are reused for the new cluster. Machine 3 keeps the data of the lost cluster.
	p.sh(onMachines("mv "+nodeConfig+" /var/lib/seatkeeper /root", 1, 2))
	token := joinTokenText.FindString(p.sh(onMachines("seatkeeper init", 1)))
	p.sh(onMachines("seatkeeper join "+token, 2, 4))
	restored := p.sh(onMachines("cd /mnt/admin; export SEATKEEPER_CONFIG="+adminConfig+";"+withConfirmation(p.command("seatkeeper snapshot restore")), 1))
	keyID := regexp.MustCompile(`acme\+[0-9a-f]{8}`).FindString(restored)
	if keyID == "" || !strings.Contains(restored, "seatkeeper license untrust ID") || strings.Contains(restored, "another CA") {
		t.Fatalf("want the vendor's key, the command that removes it, and no warning about the CA, got:\n%s", restored)
	}
	p.sh("SEATKEEPER_ADDR=https://10.9.0.1:7800,https://10.9.0.2:7800,https://10.9.0.4:7800")
	p.succeeds(clusterID, lostID)
	p.waitForCount(onMachines("export SEATKEEPER_CONFIG="+adminConfig+";"+p.command("seatkeeper token list")+tokenDescriptions, 1), "first admin token", 2)
	p.sh(p.command("seatkeeper token revoke", "ID", "$(jq -r .id unwanted.json)"))
	p.fails("SEATKEEPER_TOKEN=$(jq -r .token unwanted.json) seatkeeper leases", "unauthenticated")
	p.wantFenced("cad")
	p.waitForOutput("seatkeeper usage", " early ")
	p.checkSeatKept()

	p.sh(onMachines(boot, 3))
	p.waitForPermanentExit(3, "the cluster was recovered without this node")
	p.waitUntilHealthy(3)
	p.sh(withConfirmation("seatkeeper license untrust " + keyID))
	p.fails("seatkeeper license apply floating.lic --replace", "trust")
}

// asWorkstation makes a script that runs commands without an access token.
func asWorkstation(script string) string { return "(unset SEATKEEPER_CONFIG; " + script + "\n)" }

// waitForBackups waits until a node has written a number of backups since it started.
func (s *site) waitForBackups(machine, count int) {
	s.t.Helper()
	for n := 1; n <= count; n++ {
		s.waitForOutput(onMachines(fmt.Sprintf("test $(grep -c 'backup written' /var/log/journal) -ge %d && echo reached", n), machine), "reached")
	}
}

func TestProcedureRebuildLostClusterBesideItsBackups(t *testing.T) {
	p := startProcedure(t, "Restore into a new cluster")
	const backupDir = "/var/lib/seatkeeper/backups"
	// These settings admit the test's shell by its network, and make the nodes delete backups soon.
	const settings = `s|^data_dir: .*|&\naccess: {networks: [10.9.0.254/32=default]}\nbackups: {keep: 2, every: 1m}|`
	p.restartEachAfter(editConfig(settings) + "; rm -f " + backupDir + "/*.snap")
	p.makeLeader(1)
	p.sh(asWorkstation("seatkeeper run cad --user early -- true"))
	p.waitForBackups(1, 2)
	p.sh(onMachines(powerCut, 1, 2, 3))
	p.sh(onMachines("cp -a "+backupDir+" /etc/seatkeeper /root; cd /root/backups; sha256sum *.snap >/root/sums", 1))
	p.sh(onMachines("rm -r /var/lib/seatkeeper /etc/seatkeeper/*", 1, 2, 3))
	checkOldBackups := func() {
		t.Helper()
		p.waitForCount(onMachines("cd "+backupDir+"; sha256sum -c /root/sums", 1), ": OK", 2)
	}

	p.sh(onMachines("mkdir /var/lib/seatkeeper; cp -a /root/backups "+backupDir+"; cp /root/seatkeeper/ca*.pem /etc/seatkeeper", 1))
	token := joinTokenText.FindString(p.sh(onMachines("seatkeeper init", 1)))
	p.sh(onMachines(editConfig(settings)+restartNode, 1))
	p.waitForCount(onMachines("seatkeeper join "+token, 2, 3), "has joined the cluster", 2)
	p.sh("cp /mnt/node-1/etc/admin.yaml .")
	p.makeLeader(1)
	p.waitForBackups(1, 3)
	checkOldBackups()

	// The newest file is now a backup of the new cluster, and the command shows that before it asks for confirmation.
	p.fails(onMachines("seatkeeper snapshot restore $(ls "+backupDir+"/*.snap | tail -1) --force-cluster-id </dev/null", 1), "the backup has no licenses")
	newest := strings.TrimSpace(p.sh(onMachines("cd /root/backups; ls *.snap | tail -1", 1)))
	restored := p.sh(onMachines(withConfirmation(p.command("seatkeeper snapshot restore", "FILE", backupDir+"/"+newest)), 1))
	if !strings.Contains(restored, "1 license") || strings.Contains(restored, "this cluster lacks") {
		t.Fatalf("want one license and no missing settings, got:\n%s", restored)
	}
	p.waitForBackups(1, 6)
	checkOldBackups()
	p.sh("seatkeeper operator lift-fence --feature cad --yes")
	p.sh(asWorkstation("seatkeeper run cad --user late --timeout 1m -- true"))
}

func TestProcedureReinstallNodeWhoseDataSurvived(t *testing.T) {
	p := startProcedure(t, "Reinstall a node whose data survived")
	member := p.memberID(1)
	// On the new system, the user seatkeeper has another ID than the owner of the saved files.
	p.sh(onMachines(powerCut+"; cp -a /etc/seatkeeper /root/copy; rm /etc/seatkeeper/* /var/enabled; chown -R 77:77 /root/copy /var/lib/seatkeeper", 1))
	p.fails(onMachines("seatkeeper init", 1), "disaster-recovery.md#reinstall-a-node-whose-data-survived")
	p.sh(onMachines(strings.Join([]string{p.command("cp", "COPY", "/root/copy"), p.command("chown -R root"), p.command("chown -R seatkeeper"), p.command("chmod"), p.command("systemctl enable")}, ";"), 1))
	p.waitForCount(p.command("seatkeeper status"), " follower ", 2)
	p.checkServing(3)
	if got := p.memberID(1); got != member {
		t.Errorf("the node is now the member %s, want %s", got, member)
	}
}

func TestProcedureCheckoutsAreRefusedForALimitedTimeAfterRestore(t *testing.T) {
	p := startProcedure(t, "Fences after a restore or recovery")
	p.sh(applyLicenseCommands("L-2", "brief", "expiry: never\nprofile: lifespan 2s grace 2s"))
	p.sh(asClient("seatkeeper checkout cad --user carl --state carl.seat"))
	p.backUp()
	p.sh("seatkeeper snapshot restore FILE --yes")
	p.waitForOutput(p.command("seatkeeper status"), fenceAlarm)
	p.succeeds(curlCheckout+" -i | tr A-Z a-z", " 429", "retry-after")
	p.sh(asClient("seatkeeper renew --state carl.seat; seatkeeper checkin --state carl.seat"))
	p.waitForOutput(asClient("seatkeeper run brief -- echo started"), "started")
	p.wantFenced("cad")
	p.checkSeatKept()
}

func TestProcedureAllowCheckoutsEarlyAfterRestore(t *testing.T) {
	p := startProcedure(t, "Lift a fence early")
	p.sh(applyLicenseCommands("L-2", "mesh", "expiry: never"))
	p.backUp()
	p.sh("seatkeeper snapshot restore FILE --yes")
	p.wantFenced("cad")
	p.sh(withConfirmation(p.command("seatkeeper operator lift-fence", "lab", "default")))
	p.waitForOutput(p.command("seatkeeper status"), "alarm", "lifted")
	p.checkServing(3)
	p.wantFenced("mesh")
}

func TestProcedureAutomaticBackups(t *testing.T) {
	p := startProcedure(t, "Automatic backups")
	p.waitForOutput(p.command("seatkeeper doctor"), "the newest backup is", "node-1")
	p.sh(onMachines("cp -r /var/lib/seatkeeper/backups /mnt/admin/copied", 1) + "\nseatkeeper snapshot inspect copied/*.snap")

	p.restartEachAfter("install -d -o seatkeeper /var/backups;" + editConfig(`s|^data_dir: .*|&\nbackups: {dir: /var/backups}|`))
	p.makeLeader(2)
	newest := strings.TrimSpace(p.waitForOutput("ls /mnt/node-2/var/backups/*.snap 2>/dev/null", ".snap"))
	p.sh("seatkeeper snapshot inspect " + newest + "; seatkeeper snapshot restore --yes " + newest)
	p.checkSeatKept()
}

func TestProcedureBackupsWithCron(t *testing.T) {
	p := startProcedure(t, "Backups with cron")
	// Cron ends a command at the first % without a backslash.
	line := regexp.MustCompile(`^(?:\S+ ){5}((?:\\%|[^%])*)`).FindStringSubmatch(p.command("0 3"))[1]
	p.sh("seatkeeper token create --role admin >/mnt/node-2/root/admin.token")
	p.sh(onMachines(strings.ReplaceAll(line, `\%`, "%"), 2))
	p.sh("seatkeeper snapshot inspect /mnt/node-2/root/seatkeeper-2*.snap")
}
