//go:build linux

package e2e

import (
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// A mirror process copies a third-party license server's seats. The mirror process of an earlier release must keep working while
// the cluster is upgraded. The current build then replaces that process, with the same config file. A job keeps its seat
// throughout.
func TestThirdPartyLicenseServerStaysMirroredDuringAClusterUpgrade(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startRelease(t, version4Release)
	server := lmstatFile{t, writeTempFile(t, "lmstat.txt", ""), 10}
	server.setHolders("eve ws9")
	args := []string{"mirror", "--addr", s.Address(), "--config", writeTempFile(t, "mirror.yaml",
		fmt.Sprintf("mirror: {name: old, command: [cat, %q], key: %q, every: 1s, headroom_percent: 20}", server.name, s.Vendor.SignerFile))}
	released := startProcess(t, nil, exec.Command(s.Nodes[0].Binary, args...))
	await := func(what string, inUse, free int32, version string) {
		t.Helper()
		eventually(t, what, func() error {
			st, err := s.StatusNow(t.Context(), s.conn)
			if err != nil || len(st.Pools) != 1 || st.Pools[0].InUse != inUse || st.Pools[0].GetFree() != free || st.Pools[0].Version != version || len(st.Alarms) > 0 {
				return fmt.Errorf("pools %v, alarms %q, error %v", st.GetPools(), st.GetAlarms(), err)
			}
			return nil
		})
	}
	await("the released mirror", 1, 7, "9999.0")
	s.expect(t, cli.ExitOK, "booking create job flow --for 1h --user ann")

	_, version, _ := run(t, nil, "version")
	for _, n := range s.Nodes {
		s.upgradeNode(t, n, programUnderTest(t), strings.Fields(version)[1], currentLogVersion)
	}
	eventually(t, "the log version to rise", func() error {
		if st, err := s.StatusNow(t.Context(), s.conn); err != nil || st.LogVersion != currentLogVersion {
			return fmt.Errorf("%d, %v", st.GetLogVersion(), err)
		}
		return nil
	})
	server.setHolders("eve ws9", "dan ws8")
	await("the released mirror on the upgraded cluster", 2, 5, "9999.0")

	start(t, nil, args...)
	released.signal(syscall.SIGTERM)
	await("the new process", 2, 5, "")
	server.setHolders("eve ws9", "ann cn01")
	await("the booked job", 2, 6, "")
	if code, out, _ := s.cli(t, "license", "list"); code != cli.ExitOK || strings.Contains(out, "mirror-old") {
		t.Errorf("the mirror's license remains: %s", out)
	}
	s.waitForSameState(t)
}
