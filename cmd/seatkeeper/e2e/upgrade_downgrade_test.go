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

// The test creates a cluster with "init" and "join" of the last release. It upgrades the cluster to the simulated next release,
// because this build need not have a higher log version. It takes the backup that "operator upgrade" advises at the last moment,
// when the leader is already upgraded, and then follows the manual's steps for a downgrade.
func TestDowngradeAfterTheLogVersionWasRaised(t *testing.T) {
	const (
		installOld = "mount --bind /mnt/admin/released /mnt/bin/seatkeeper"
		installNew = "mount --bind /mnt/admin/next /mnt/bin/seatkeeper"
		progress   = "seatkeeper operator upgrade"
	)
	finishedAt := func(version uint32) string { return fmt.Sprintf("log version %d, and every node supports it", version) }
	s := newSite(t)
	for name, binary := range map[string]string{"released": releasedBuild(t), "next": buildNextVersion(t)} {
		if err := os.WriteFile(filepath.Join(s.dir, "admin", name), readAll(t, binary), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	s.sh(onMachines(installOld, 1, 2, 3))
	s.initAndJoin()
	s.waitUntilHealthy(3)
	s.sh(asClient("seatkeeper run cad --user early -- true"))
	s.waitForOutput(progress, finishedAt(lastReleaseLogVersion))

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
	s.waitForOutput(progress, finishedAt(nextLogVersion))

	steps := shellBlocks(s.section("Downgrade"))
	if len(steps) != 1 {
		t.Fatalf("want one block of commands for a downgrade, got %q", steps)
	}
	s.sh(onMachines(steps[0]+"\n"+installOld, 1, 2, 3))
	p := s.procedure("Restore into a new cluster")
	token := joinTokenText.FindString(s.sh(onMachines("seatkeeper init", 1)))
	s.waitForCount(onMachines("seatkeeper join "+token, 2, 3), "has joined the cluster", 2)
	restore := p.command("seatkeeper snapshot restore", "FILE", "/mnt/admin/before-upgrade.snap")
	if out := s.sh(onMachines("export SEATKEEPER_CONFIG="+adminConfig+";"+withConfirmation(restore), 1)); strings.Contains(out, "another CA") {
		t.Errorf("the new cluster does not use the old CA:\n%s", out)
	}

	s.waitForOutput(progress, finishedAt(lastReleaseLogVersion))
	s.checkSeatKept()
	s.waitUntilHealthy(3)
	s.waitForOutput("seatkeeper usage", " early ")
	s.wantFenced("cad")
	s.sh("seatkeeper operator lift-fence --feature cad --yes")
	s.sh(asClient("seatkeeper run cad --user late --timeout 1m -- true"))
}
