package clitest

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/doctor"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/root"
)

// RunDoctor runs "seatkeeper doctor" in process and returns its exit code and report. To save time, RunDoctor shortens
// the wait between doctor's two readings of each node's clock.
func RunDoctor(t *testing.T, env map[string]string, args ...string) (int, *doctor.Report) {
	t.Helper()
	var stdout, stderr bytes.Buffer
	a := &cli.App{Stdin: bytes.NewReader(nil), Stdout: &stdout, Stderr: &stderr, ClockApart: 200 * time.Millisecond, LookupEnv: func(name string) (string, bool) {
		v, ok := env[name]
		return v, ok
	}}
	code := a.RunLine(t.Context(), root.Command(a), append([]string{"doctor", "-o", "json"}, args...))
	var r doctor.Report
	if err := json.Unmarshal(stdout.Bytes(), &r); err != nil {
		t.Fatalf("exit code %d, no report: %v\n%s%s", code, err, stdout.String(), stderr.String())
	}
	return code, &r
}

// HasFinding reports whether a doctor report has a finding with the given level and check name. The finding's
// text and remedy must also contain the given substrings.
func HasFinding(r *doctor.Report, level, check, what, do string) bool {
	return slices.ContainsFunc(r.Findings, func(x doctor.Finding) bool {
		return x.Level == level && x.Check == check && strings.Contains(x.What, what) && strings.Contains(x.Do, do)
	})
}
