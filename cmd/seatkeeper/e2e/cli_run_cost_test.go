//go:build linux

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestRunHasFewThreadsOnALargeHostAndLeavesTheEnvironmentAlone(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	const processors = 192
	s := startCluster(t, withNodes(1), withFeatures(sampleFeature("cad", 2, longTTLProfile)))
	env := append(environment(s.envWithRole(t, "client")), fmt.Sprint("GOMAXPROCS=", processors))

	for _, words := range []string{"run cad", "--timeout 1m run cad"} {
		p := start(t, env, append(strings.Fields(words), "--", "sh", "-c", "echo $PPID $GOMAXPROCS; exec sleep 600")...)
		var supervisor, inherited int
		if _, err := fmt.Sscan(p.line(), &supervisor, &inherited); err != nil || inherited != processors {
			t.Fatalf("%s: the command has GOMAXPROCS=%d (%v)", words, inherited, err)
		}
		for _, pid := range []int{p.cmd.Process.Pid, supervisor} {
			if threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid)); err != nil || len(threads) > processors/10 {
				t.Errorf("%s: process %d has %d threads (%v)", words, pid, len(threads), err)
			}
		}
	}

	s.applyLicense(t, "more", entry("mesh", "1", 1))
	cmd := exec.Command("env", "-u", "GOMAXPROCS", programUnderTest(t), "run", "mesh", "--", "sh", "-c", "echo ${GOMAXPROCS-unset}")
	if got := strings.TrimSpace(startProcess(t, env, cmd).line()); got != "unset" {
		t.Errorf("without the variable, the command has GOMAXPROCS=%s", got)
	}
}
