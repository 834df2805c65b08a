//go:build linux

package e2e

import (
	"encoding/csv"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// steppingSolver prints numbered steps with their times, until a file named like the job says that it may finish.
const steppingSolver = `step=0
until [ -e $SLURM_JOB_ID.finish ]; do
	step=$((step + 1))
	echo $step $(date +%s%N)
	sleep 0.05
done
echo solved`

// The test follows "Preempt a job" in the manual twice for the same job, which runs as root. The urgent jobs run as nobody.
func TestSlurmJobGivesItsSeatToAnUrgentJobAndContinuesLater(t *testing.T) {
	skipIfShort(t)
	if os.Getenv("IN_FARM_NAMESPACES") == "" {
		t.Parallel()
		rerunInNamespaces(t, append([]string{"setpriv"}, slurmPrograms...)...)
		return
	}
	f := startPreemptionFarm(t)
	long := f.submit(t, "root")
	f.awaitSeat(t, long)

	// The job's first lease has the default TTL, so only the heartbeat after SIGCONT can tell it of the loss in time.
	// The policy applies to the lease that it gets back.
	f.mustSucceed(t, "policy", "apply", writeTempFile(t, "policy.yaml", "profile: [{user: root, lifespan: 2s, grace: 1s}]"))
	t.Log("a suspension that is shorter than the lease")
	f.preempt(t, long, 0)
	t.Log("a suspension that is longer than the lease")
	f.preempt(t, long, 4*time.Second)
	f.finish(t, long)

	totals := f.report(t, "usage --by user")
	if len(totals) != 2 {
		t.Fatalf("want the totals of two users: %v", totals)
	}
	for _, row := range totals {
		const slack = 250 * time.Millisecond // the cluster has its own clock
		held := f.held[row["KEY"]]
		charged, err := time.ParseDuration(row["CHARGED_SECONDS"] + "s")
		t.Logf("%s is charged %v, and held the seat for between %v and %v", row["KEY"], charged, held.least, held.most)
		if err != nil || charged < held.least-slack || charged > held.most+slack || row["PEAK"] != "1" || row["DENIED_ATTEMPTS"] != "0" {
			t.Errorf("wrong totals: %v", row)
		}
	}
	if renewal := f.report(t, "usage renewal"); len(renewal) != 1 || renewal[0]["WAITS"] != "0" {
		t.Errorf("the waits for the requeued seat count as demand: %v", renewal)
	}
}

// preemptionFarm is a Slurm cluster with one seat of solver. Its jobs have the client role, and other commands the operator role.
type preemptionFarm struct {
	*farm
	// held has the bounds that the test has observed for the time in which each user held the seat.
	held map[string]heldTime
}

type heldTime struct{ least, most time.Duration }

type steppingJob struct {
	id, user string
	// The job got the seat between these times.
	lackedSeat, hadSeat time.Time
}

func startPreemptionFarm(t *testing.T) *preemptionFarm {
	s := startCluster(t, withFeatures(unsharedFeature("solver", 1, lease.DefaultProfile)))
	f := newFarm(t, s, s.envWithRole(t, "scheduler"), s.envWithRole(t, "operator"))
	f.mockProgram("solve", steppingSolver)
	configureSlurm(t, f, strings.Replace(slurmConf, "solver:16", "solver:2", 1))
	f.writeSettings("FEATURES=solver")

	f.sh(t, 0, "mkdir -m 777 jobs && chmod 755 spool")
	for _, path := range []string{f.dir, s.caFile(), programUnderTest(t)} { // the user nobody needs these
		for ; strings.HasPrefix(path, filepath.Clean(os.TempDir())+"/"); path = filepath.Dir(path) {
			if err := os.Chmod(path, 0o755); err != nil {
				t.Fatal(err)
			}
		}
	}
	startSlurmDaemons(t, f)
	return &preemptionFarm{f, map[string]heldTime{}}
}

// submit submits a job as a user would, after the timer has run the sync script.
func (f *preemptionFarm) submit(t *testing.T, user string) *steppingJob {
	t.Helper()
	j := &steppingJob{user: user, lackedSeat: time.Now()}
	j.id = strings.TrimSpace(f.sh(t, 0, fmt.Sprintf(`slurm/sync >&2 && cd jobs &&
		SEATKEEPER_TOKEN=%s setpriv --reuid=%s --regid=$(id -g %[2]s) --clear-groups \
		sbatch --parsable --licenses=solver --output=%%j.out --error=%%j.err --wrap='seatkeeper run solver -- solve'`, f.clientToken, user)))
	return j
}

// preempt follows the manual, and keeps the long job suspended for at least the given time.
func (f *preemptionFarm) preempt(t *testing.T, long *steppingJob, suspension time.Duration) {
	ordinary, urgent := f.submit(t, "nobody"), f.submit(t, "nobody")
	f.until(t, "scontrol show job "+ordinary.id+" | grep 'PENDING Reason=Licenses'")
	blocks := shellBlocks(sectionOf(t, "docs/integrate/schedulers.md", "Preempt a job"))
	if len(blocks) != 2 {
		t.Fatalf("want one block that suspends and one that resumes: %q", blocks)
	}
	follow := func(block string) {
		here := strings.NewReplacer("4711", long.id, "4712", urgent.id, "/usr/share/seatkeeper", f.dir)
		f.sh(t, 0, "set -e"+here.Replace(block))
	}

	began := time.Now()
	follow(blocks[0])
	suspended := time.Now()
	f.recordHeld(long, began, suspended)
	urgent.lackedSeat = began
	f.awaitSeat(t, urgent)
	t.Logf("the commands took %v, and the urgent job's program had the seat %v after the first one", suspended.Sub(began), urgent.hadSeat.Sub(began))
	f.sh(t, 0, "scontrol show job "+ordinary.id+" | grep 'JobState=PENDING' && scancel "+ordinary.id)
	f.writeSettings("FEATURES=solver BOOK_FOR=3h")
	f.sh(t, 0, "slurm/sync && slurm/extend && seatkeeper booking list | grep -E 'slurm-lab-"+long.id+" .* [23]h'")
	elapse(t, time.Until(suspended.Add(suspension)))

	before := f.steps(long)
	t.Logf("the suspended job took its last step %v after the first command", before[len(before)-1].Sub(began))
	pauses := "$(grep -c 'paused the command' jobs/" + long.id + ".err)"
	earlier := f.sh(t, 0, "printf %s "+pauses)
	follow(blocks[1])
	f.until(t, "[ "+pauses+" -gt "+earlier+" ] && seatkeeper queue | grep root")
	paused := time.Now()
	if ran := f.steps(long)[len(before):]; len(ran) > 0 {
		t.Logf("the resumed job ran for %v before it was paused", ran[len(ran)-1].Sub(ran[0]))
	}

	f.sh(t, 0, "slurm/sync && slurm/extend")
	long.lackedSeat = time.Now()
	f.finish(t, urgent)
	f.awaitSeat(t, long)
	urgentSteps := f.steps(urgent)
	// Steps are selected by their times, because the job may be paused after it has read the clock and before it prints.
	for _, at := range f.steps(long) {
		if at.After(paused) && at.Before(urgentSteps[len(urgentSteps)-1]) {
			t.Errorf("the job took a step %v after it was paused, while the urgent job had the seat", at.Sub(paused))
		}
	}
}

// awaitSeat waits for the job's first step since it lacked the seat.
func (f *preemptionFarm) awaitSeat(t *testing.T, j *steppingJob) {
	t.Helper()
	eventually(t, "a step of job "+j.id, func() error {
		for _, at := range f.steps(j) {
			if at.After(j.lackedSeat) {
				j.hadSeat = at
				return nil
			}
		}
		messages, _ := os.ReadFile(f.dir + "/jobs/" + j.id + ".err")
		return fmt.Errorf("the job's messages are %q", messages)
	})
}

// finish lets a job finish, and checks its output.
func (f *preemptionFarm) finish(t *testing.T, j *steppingJob) {
	t.Helper()
	began := time.Now()
	f.writeScript("jobs/"+j.id+".finish", "")
	f.until(t, fmt.Sprintf("scontrol show job %s | grep JobState=COMPLETED && ! seatkeeper booking list | grep -w slurm-lab-%[1]s", j.id))
	f.recordHeld(j, began, time.Now())
	f.sh(t, 0, fmt.Sprintf(`[ "$(cut -d' ' -f1 jobs/%s.out)" = "$(seq %d; echo solved)" ]`, j.id, len(f.steps(j))))
}

// recordHeld notes that a job has given up the seat between two times.
func (f *preemptionFarm) recordHeld(j *steppingJob, from, to time.Time) {
	held := f.held[j.user]
	held.least += from.Sub(j.hadSeat)
	held.most += to.Sub(j.lackedSeat)
	f.held[j.user] = held
}

// steps returns the times of the steps that a job has printed.
func (f *preemptionFarm) steps(j *steppingJob) (times []time.Time) {
	output, _ := os.ReadFile(f.dir + "/jobs/" + j.id + ".out") // a pending job has none
	for line := range strings.Lines(string(output)) {
		_, at, _ := strings.Cut(strings.TrimSpace(line), " ")
		if nanoseconds, err := strconv.ParseInt(at, 10, 64); err == nil {
			times = append(times, time.Unix(0, nanoseconds))
		}
	}
	return times
}

// report returns the rows of a report, by column name.
func (f *preemptionFarm) report(t *testing.T, command string) (rows []map[string]string) {
	t.Helper()
	table, err := csv.NewReader(strings.NewReader(f.mustSucceed(t, append(strings.Fields(command), "-o", "csv")...))).ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	for _, cells := range table[1:] {
		row := map[string]string{}
		for i, name := range table[0] {
			row[name] = cells[i]
		}
		rows = append(rows, row)
	}
	return rows
}
