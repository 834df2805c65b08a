//go:build linux

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The test creates a cluster with "init" and "join" of the last release with a lower log version, and upgrades it to this build.
// It takes the backup that "operator upgrade" advises at the last moment, when the leader already runs this build, and then
// follows the manual's steps for a downgrade.
func TestDowngradeAfterTheLogVersionWasRaised(t *testing.T) {
	const (
		release, releaseLogVersion = version7Release, 7

		installOld = "mount --bind /mnt/admin/released /mnt/bin/seatkeeper"
		installNew = "umount --lazy /mnt/bin/seatkeeper"
		progress   = "seatkeeper operator upgrade"
	)
	finishedAt := func(version uint32) string { return fmt.Sprintf("log version %d, and every node supports it", version) }
	s := newSite(t)
	if err := os.WriteFile(filepath.Join(s.dir, "admin", "released"), readAll(t, releasedBuild(t, release)), 0o755); err != nil {
		t.Fatal(err)
	}
	s.sh(onMachines(installOld, 1, 2, 3))
	s.initAndJoin()
	s.waitUntilHealthy(3)
	s.sh(asClient("seatkeeper run cad --user early -- true"))
	s.waitForOutput(progress, finishedAt(releaseLogVersion))

	upgrade := func(machine int) {
		s.sh(onMachines(installNew+restartNode, machine))
		s.waitUntilHealthy(3)
	}
	upgrade(3)
	upgrade(2)
	s.makeLeader(2)
	backup := regexp.MustCompile("seatkeeper snapshot save [^`]*")
	s.sh(backup.FindString(s.waitForOutput(progress, "downgrade", "seatkeeper snapshot save")))
	upgrade(1)
	s.waitForOutput(progress, finishedAt(currentLogVersion))

	steps := shellBlocks(s.section("Downgrade"))
	if len(steps) != 1 {
		t.Fatalf("want one block of commands for a downgrade, got %q", steps)
	}
	s.sh(onMachines(steps[0]+"\n"+installOld, 1, 2, 3))
	p := s.procedure("Restore into a new cluster")
	token := joinTokenText.FindString(s.sh(onMachines("seatkeeper init", 1)))
	s.sh(onMachines(editConfig("s/timeout: .*/timeout: 1s/")+restartNode, 1)) // the release's own timeout causes elections on a busy machine
	s.waitForCount(onMachines("seatkeeper join "+token, 2, 3), "has joined the cluster", 2)
	restore := p.command("seatkeeper snapshot restore", "FILE", "/mnt/admin/before-upgrade.snap")
	if out := s.sh(onMachines(p.command("export SEATKEEPER_CONFIG")+";"+withConfirmation(restore), 1)); strings.Contains(out, "another CA") {
		t.Errorf("the new cluster does not use the old CA:\n%s", out)
	}

	s.waitForOutput(progress, finishedAt(releaseLogVersion))
	s.checkSeatKept()
	s.waitUntilHealthy(3)
	s.waitForOutput("seatkeeper usage", " early ")
	s.wantFenced("cad")
	s.sh("seatkeeper operator lift-fence --feature cad --yes")
	s.sh(asClient("seatkeeper run cad --user late --timeout 1m -- true"))
}
