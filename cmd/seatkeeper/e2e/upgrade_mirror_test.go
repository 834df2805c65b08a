//go:build linux

package e2e

import (
	"fmt"
	"os/exec"
	"slices"
	"syscall"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// A mirror process copies a third-party license server's seats. The mirror process of the last release must keep working while
// the cluster is upgraded. The current build then replaces that process, with the same config file. A job keeps its seat
// throughout.
func TestThirdPartyLicenseServerStaysMirroredDuringAClusterUpgrade(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startRelease(t)
	server := lmstatFile{t, writeTempFile(t, "lmstat.txt", ""), 10}
	server.setHolders("eve ws9")
	args := []string{"mirror", "--config", writeTempFile(t, "mirror.yaml",
		fmt.Sprintf("mirror: {name: old, command: [cat, %q], every: 1s, headroom_percent: 20}", server.name))}
	env := environment(s.envWithRole(t, "mirror"))
	released := startProcess(t, env, exec.Command(s.Nodes[0].Binary, args...))
	aboutMirror := func(a *pb.Alarm) bool { return a.Kind == "mirror" }
	await := func(what string, inUse, free int32) {
		t.Helper()
		eventually(t, what, func() error {
			st, err := s.StatusNow(t.Context(), s.conn)
			if err != nil || len(st.Pools) != 1 || st.Pools[0].InUse != inUse || st.Pools[0].GetFree() != free || slices.ContainsFunc(st.ActiveAlarms, aboutMirror) {
				return fmt.Errorf("pools %v, alarms %q, error %v", st.GetPools(), st.GetActiveAlarms(), err)
			}
			return nil
		})
	}
	await("the released mirror", 1, 7)
	s.expect(t, cli.ExitOK, "booking create job flow --for 1h --user ann")

	for _, n := range s.Nodes {
		s.upgradeToThisBuild(t, n)
	}
	s.waitReady(t)
	server.setHolders("eve ws9", "dan ws8")
	await("the released mirror on the upgraded cluster", 2, 5)

	start(t, env, args...)
	released.signal(syscall.SIGTERM)
	await("the new process", 2, 5)
	server.setHolders("eve ws9", "ann cn01")
	await("the booked job", 2, 6)
	s.waitForSameState(t)
}
