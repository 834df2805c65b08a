//go:build linux

package e2e

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// lmstatFile mocks a third-party license server. It is a file with the lmstat output for the feature "flow".
type lmstatFile struct {
	t     *testing.T
	name  string
	total int
}

// setHolders rewrites the lmstat output with the given seat holders, each in the form "user host".
func (f lmstatFile) setHolders(holders ...string) {
	text := fmt.Sprintf("Users of flow:  (Total of %d licenses issued;  Total of %d licenses in use)\n", f.total, len(holders))
	for _, h := range holders {
		text += "    " + h + " :0 (v1.0) (old/27000 101), start Mon 2/10 9:00\n"
	}
	if err := os.WriteFile(f.name+".new", []byte(text), 0o600); err != nil {
		f.t.Fatal(err)
	}
	if err := os.Rename(f.name+".new", f.name); err != nil {
		f.t.Fatal(err)
	}
}

func (f lmstatFile) startMirror(s *testCluster) *process {
	return start(f.t, environment(s.envWithRole(f.t, "mirror")), "mirror", "--config",
		writeTempFile(f.t, "mirror.yaml", fmt.Sprintf("mirror: {name: old, command: [cat, %q], every: 1s}", f.name)))
}

func (f lmstatFile) awaitInUse(s *testCluster, want int32) {
	f.t.Helper()
	eventually(f.t, "the mirror's leases", func() error {
		if st := s.status(f.t); inUse(st, "flow") != want {
			return fmt.Errorf("%d in use, want %d; alarms %q", inUse(st, "flow"), want, st.ActiveAlarms)
		}
		return nil
	})
}

func TestStandbyProcessTakesOverMirroringOfAThirdPartyLicenseServer(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t)
	foreign := lmstatFile{t, writeTempFile(t, "lmstat.txt", ""), 2}
	foreign.setHolders("eve ws9", "dan ws8")
	first := foreign.startMirror(s)
	foreign.awaitInUse(s, 2)
	second := foreign.startMirror(s)
	s.mustExit(t, cli.ExitNoSeat, "run", "flow", "--", "true")

	killed := s.status(t).ClusterTimeMs
	first.signal(os.Kill)
	foreign.setHolders("eve ws9")
	s.mustSucceed(t, "run", "flow", "--wait", "5m", "--", "true")
	t.Logf("the job ran %d ms after the kill", s.status(t).ClusterTimeMs-killed)
	if out := s.mustSucceed(t, "lmutil", "lmstat", "-f", "flow"); strings.Count(out, "eve ws9") != 1 || !strings.Contains(out, "Total of 1 license in use") {
		t.Error(out)
	}
	if out := s.mustSucceed(t, "usage", "--feature", "flow", "-o", "json"); !strings.Contains(out, `"dan"`) {
		t.Error(out)
	}

	second.signal(syscall.SIGTERM)
	if code := second.exitCode(); code != 0 {
		t.Errorf("exit code %d: %s", code, second.stderr.String())
	}
	code, out, warning := s.cli(t, "mirror", "remove", "odl")
	if code != 0 || out != "" || !strings.Contains(warning, "existing mirrors: old") {
		t.Errorf("removing a misspelled mirror: exit code %d: %s%s", code, out, warning)
	}
	s.mustSucceed(t, "mirror", "remove", "old")
	foreign.awaitInUse(s, -1)
}

func TestMirrorCheckCommandValidatesStatusOutputOfALicenseServer(t *testing.T) {
	config := func(keys string) string {
		return writeTempFile(t, "mirror.yaml", "mirror: {name: old, features: [flow], "+keys+"}")
	}
	const header = `echo "Users of flow: (Total of 5 licenses issued; Total of 2 licenses in use)"`
	for _, c := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{"../internal/mirror/report/testdata/rlmstat.txt"}, 0, "(paint: 3 for ann@ws-01)"},
		{[]string{writeTempFile(t, "list", "ann ws1 flow 1\nbob flow\n")}, 1, "line 2: expected USER HOST"},
		{[]string{config("")}, cli.ExitUsage, "is a config file"},
		{[]string{"--config", config("command: [sh, -c, '" + header + "; exit 241']")}, 0, "unlisted"},
		{[]string{"--config", config("command: [sh, -c, '" + header + "']")}, 0, "the cluster was not checked"},
		{[]string{"--config", config("command: [sh, -c, '" + header + "; echo ann']")}, 1, "line 2 is not understood"},
		{[]string{"--config", config("format: list, command: [sh, -c, 'echo a b flow 1; echo broken >&2; exit 3']")}, 1, "exit status 3: broken"},
		{[]string{"--config", config("every: 1s, stale: 3s, command: [sh, -c, 'sleep 600; true']")}, 1, "timed out"},
		{[]string{"--config", config("command: [sh], stale: 40s")}, cli.ExitConfig, "three times mirror.every"},
	} {
		if code, out, stderr := run(t, nil, append([]string{"mirror", "check"}, c.args...)...); code != c.code || !strings.Contains(out+stderr, c.want) {
			t.Errorf("exit code %d, want %d and %q:\n%s%s", code, c.code, c.want, out, stderr)
		}
	}
}
