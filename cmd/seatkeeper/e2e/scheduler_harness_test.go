//go:build linux

package e2e

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
)

const farmSeats = 5

// farm is the fixture for the job scheduler tests: a test cluster with farmSeats seats of solver, and a directory with
// the scheduler integration scripts. The mock program "solve COMMAND…" runs a command with a seat, and fails
// immediately if none is free.
type farm struct {
	*testCluster
	dir      string
	mirrored bool
	// scriptEnv and userEnv are the environment variables that connect the scheduler scripts and the users to the cluster.
	scriptEnv, userEnv []string
}

// thirdPartySolve is a mock program that takes its seat from a simulated third-party license server, in which each seat is a
// file. The program may take any seat, even one that Seatkeeper has set aside for a job.
const thirdPartySolve = `for seat in 1 2 3 4 5; do
	if (set -C; echo "$(id -un) $(uname -n) solver 1" >"$FARM/seats/$seat") 2>/dev/null; then
		"$@"; status=$?
		rm "$FARM/seats/$seat"
		exit $status
	fi
done
exit 75`

// onBothFarms runs a test twice: with the cluster's own seats, and with seats mirrored from a third-party license server.
func onBothFarms(t *testing.T, test func(*testing.T, *farm)) {
	for _, pool := range []string{"own", "mirrored"} {
		t.Run(pool, func(t *testing.T) { test(t, startFarm(t, pool == "mirrored")) })
	}
}

// startFarm starts a cluster and installs the job scheduler scripts. The scripts get an access token with the scheduler role.
// Users get the operator role, because the tests also run administrative commands as those users.
func startFarm(t *testing.T, mirrored bool, options ...clusterOption) *farm {
	features := []dev.SampleFeature{unsharedFeature("mesh", 1, lease.DefaultProfile)}
	if !mirrored {
		features = append(features, unsharedFeature("solver", farmSeats, lease.DefaultProfile))
	}
	s := startCluster(t, append(options, withFeatures(features...))...)
	f := newFarm(t, s, s.envWithRole(t, "scheduler"), s.envWithRole(t, "operator"))
	f.mirrored = mirrored
	f.mockProgram("solve", `exec seatkeeper run solver -- "$@"`)
	if mirrored {
		f.mockProgram("solve", thirdPartySolve)
		f.writeScript("seats/total", fmt.Sprintln("total solver", farmSeats))
		f.mockProgram("report", `cat "$FARM"/seats/* 2>/dev/null; exit 0`)
		f.writeScript("mirror.yaml", fmt.Sprintf("mirror: {name: old, command: [%s/bin/report], format: list, every: 1s}\n", f.dir))
		start(t, environment(s.envWithRole(t, "mirror")), "mirror", "--config", f.dir+"/mirror.yaml")
	}
	f.waitFree(t, farmSeats)
	return f
}

// newFarm copies the job scheduler scripts to a new directory and writes their settings.
func newFarm(t *testing.T, s *testCluster, scriptEnv, userEnv map[string]string) *farm {
	f := &farm{testCluster: s, dir: t.TempDir(), scriptEnv: environment(scriptEnv), userEnv: environment(userEnv)}
	examples := os.DirFS("../../../deploy/examples")
	moved := strings.NewReplacer("/usr/share/seatkeeper", f.dir, "/etc/seatkeeper-jobs.env", f.dir+"/settings", "/etc/seatkeeper-job-prefix", f.dir+"/prefix")
	if err := fs.WalkDir(examples, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := fs.ReadFile(examples, name)
		f.writeScript(name, moved.Replace(string(text)))
		return err
	}); err != nil {
		t.Fatal(err)
	}
	f.writeSettings("")
	f.mockProgram("logger", `echo "$@" >>"$FARM/syslog"`)
	return f
}

// writeScript writes an executable file in the directory of the job scheduler scripts.
func (f *farm) writeScript(name, text string) {
	path := filepath.Join(f.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		f.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
		f.t.Fatal(err)
	}
}

// mockProgram puts a shell script first in the PATH.
func (f *farm) mockProgram(name, script string) {
	f.writeScript("bin/"+name, "#!/bin/sh\nFARM="+f.dir+"\n"+script+"\n")
}

// writeSettings writes the settings file of the scheduler scripts. The lines in more override the defaults.
func (f *farm) writeSettings(more string) {
	f.writeScript("settings", fmt.Sprintf("%s\nFEATURES='solver mesh'\nPATH='%s/bin:%s'\nGORACE='%s'\nWAIT=2m\n%s\n",
		strings.Join(f.scriptEnv, "\n"), f.dir, os.Getenv("PATH"), os.Getenv("GORACE"), more))
}

// shell returns a command that runs a shell line in the directory of the job scheduler scripts, with a user's environment.
func (f *farm) shell(ctx context.Context, line string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "sh", "-c", line)
	cmd.Dir, cmd.WaitDelay = f.dir, waitTimeout
	cmd.Env = append(dev.WithoutSettings(os.Environ()), "SLURM_CONF="+f.dir+"/slurm.conf", "PATH="+f.dir+"/bin:"+os.Getenv("PATH")+":/usr/sbin")
	cmd.Env = append(cmd.Env, f.userEnv...)
	return cmd
}

// sh runs a shell line, checks its exit code, and returns its stdout.
func (f *farm) sh(t *testing.T, want int, line string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := f.shell(t.Context(), line)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if cmd.ProcessState.ExitCode() != want {
		t.Fatalf("%s: %v, want exit code %d\n%s%s", line, err, want, out, &stderr)
	}
	return string(out)
}

// startDaemon runs a shell line in the background until the test ends, and waits until the shell line in ready succeeds.
func (f *farm) startDaemon(t *testing.T, line, ready string) {
	cmd := f.shell(t.Context(), "exec "+line)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = 5 * time.Second // after a failed test, slurmd would wait for the remaining jobs
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Wait()
		if log, err := os.ReadFile(f.dir + "/" + strings.Fields(line)[0] + ".log"); err == nil && t.Failed() {
			t.Logf("%s", log[max(0, len(log)-3000):])
		}
	})
	f.until(t, ready)
}

// until retries a shell line until it succeeds.
func (f *farm) until(t *testing.T, line string) {
	t.Helper()
	pace := time.NewTicker(200 * time.Millisecond) // limits the retry rate, because each try starts processes
	defer pace.Stop()
	eventually(t, line, func() error {
		if out, err := f.shell(t.Context(), line).CombinedOutput(); err != nil {
			<-pace.C
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

func (f *farm) waitFree(t *testing.T, want int) {
	t.Helper()
	eventually(t, fmt.Sprint(want, " free seats"), func() error {
		if _, out, stderr := f.cli(t, "free", "solver"); out != fmt.Sprintln(want) {
			return fmt.Errorf("free says %s%s", out, stderr)
		}
		return nil
	})
}

// occupy waits until all seats are free, and then checks out n seats for a user outside the scheduler. The returned
// function releases them.
func (f *farm) occupy(t *testing.T, n int) (leave func()) {
	t.Helper()
	f.waitFree(t, farmSeats)
	take, give := "seatkeeper checkout --user outsider --state outsider solver="+strconv.Itoa(n), "seatkeeper checkin --state outsider && rm -f outsider"
	if f.mirrored {
		each := fmt.Sprintf("for seat in $(seq %d); do ", n)
		take, give = each+"echo outsider desk$seat solver 1 >seats/$seat; done", each+"rm seats/$seat; done"
	}
	f.sh(t, 0, take)
	f.waitFree(t, farmSeats-n)
	return func() { f.sh(t, 0, give) }
}
