//go:build linux

package e2e

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// The last release is the only one whose programs and nodes must work with this build. It is named by commit, because a clone may
// lack the tags. The Makefile and sdk/conformance read the commit from this file.
const (
	lastRelease           = "f9a868b58da0d2be4973e6287a2b57b7629329ec"
	lastReleaseLogVersion = 9
)

// releasedSource unpacks the source of the last release from the history of this repository. If the
// commit is missing, as in a shallow clone, the test is skipped. CI sets
// REQUIRE_RELEASED_COMMITS, which makes the test fail instead.
func releasedSource(t *testing.T) (dir string) {
	t.Helper()
	dir = t.TempDir()
	archive := filepath.Join(t.TempDir(), "source.tar")
	if out, err := exec.CommandContext(t.Context(), "git", "-C", "../../..", "archive", "--output", archive, lastRelease).CombinedOutput(); err != nil {
		stop := t.Skipf
		if os.Getenv("REQUIRE_RELEASED_COMMITS") != "" {
			stop = t.Fatalf
		}
		stop("cannot read the released commit %s; fetch the full history (git fetch --unshallow): %v: %s", lastRelease, err, out)
	}
	if out, err := exec.CommandContext(t.Context(), "tar", "-C", dir, "-xf", archive).CombinedOutput(); err != nil {
		t.Fatalf("tar: %v\n%s", err, out)
	}
	return dir
}

// releasedBuild builds the last release and returns the path of its binary.
func releasedBuild(t *testing.T) string {
	t.Helper()
	return buildOnce(t, "seatkeeper-released", func(path string) {
		goBuild(t, releasedSource(t), "-ldflags", "-s -w -X main.version="+lastRelease[:7], "-o", path, "./cmd/seatkeeper")
	})
}

// buildAgainstRelease builds a program from testdata with the SDK of the last release.
func buildAgainstRelease(t *testing.T, name string) string {
	t.Helper()
	return buildOnce(t, name+"-released", func(path string) {
		source := releasedSource(t)
		if err := os.CopyFS(filepath.Join(source, name), os.DirFS("testdata/"+name)); err != nil {
			t.Fatal(err)
		}
		goBuild(t, source, "-o", path, "./"+name)
	})
}

// startRelease starts a cluster that runs the last release and trusts the test vendor.
func startRelease(t *testing.T, options ...clusterOption) *testCluster {
	t.Helper()
	binary := releasedBuild(t)
	s := startCluster(t, append(options, func(o *clusterOptions) { o.binary = binary })...)
	s.mustSucceed(t, "license", "trust", s.Vendor.VerifierKey)
	return s
}

// startRunningProgram starts a build of testdata/runningprogram. The returned function makes it report on its seat.
func (s *testCluster) startRunningProgram(t *testing.T, program, feature string) (report func() string) {
	t.Helper()
	cmd := exec.Command(program, feature, s.Vendor.VerifierKey)
	input, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	env := s.clientEnv()
	env["XDG_CONFIG_HOME"] = t.TempDir()
	p := startProcess(t, environment(env), cmd)
	return func() string {
		_, _ = io.WriteString(input, "\n") // a program that got no seat has printed the reason and exited
		return p.line()
	}
}
