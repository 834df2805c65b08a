//go:build linux

package e2e

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/goccy/go-yaml"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// standInScheduler calls the files of a scheduler as that does, for task 3 of job 41, which asks for
// $SEATS of solver, one of mesh and some memory.
type standInScheduler struct {
	name     string
	commands map[string]string
	// job sets the job's environment. starter is written before the job's command line.
	job, prolog, starter, epilog string
	// requeue and abort are exit codes of the prolog.
	requeue, abort int
	// sensor prints sensed when one seat of each feature is free.
	sensor, sensed string
}

var standInSchedulers = []standInScheduler{{
	name: "pbs",
	commands: map[string]string{
		"qstat": `[ "$*" = "-f 41[3].head" ] && printf '%s\n' "Job Id: $2" "    Resource_List.mem = 4gb" "    Resource_List.mesh = 1" \
			"    Resource_List.ncpus = 8" "    Resource_List.select = 1:ncpus=8" "    Resource_List.solver = $SEATS"`,
		"qselect": `printf '%s\n' 40.head '41[3].head'`,
	},
	job:    `PBS_JOBID='41[3].head'`,
	prolog: `pbs/prologue "$PBS_JOBID" $(id -un) staff`, starter: ". pbs/profile.sh;", epilog: `pbs/epilogue "$PBS_JOBID" $(id -un) staff`,
	requeue: 2, abort: 1,
	sensor: "pbs/free solver; pbs/free unknown", sensed: "1\n0\n",
}, {
	name:     "lsf",
	commands: map[string]string{"bjobs": `printf '%s\n' '40 0 RUN' '41 3 RUN' '41 4 PEND'`, "sleep": `kill $PPID`},
	job: `LSB_JOBID=41 LSB_JOBINDEX=3 LSFUSER=$(id -un) LSB_EXIT_PRE_ABORT=99 ` +
		`LSB_EFFECTIVE_RSRCREQ="select[type == local] rusage[mem=4096.00,solver=$SEATS.00:duration=1m:mesh=1.00/job] span[hosts=1]"`,
	prolog: "lsf/pre-exec", starter: ". lsf/starter;", epilog: "lsf/post-exec",
	requeue: 1, abort: 99,
	sensor: "LSF_RESOURCES='scratch mesh solver' lsf/elim.seatkeeper; LSF_RESOURCES=scratch ELIM_ABORT_VALUE=97 lsf/elim.seatkeeper; echo $?",
	sensed: "2 solver 1 mesh 1\n97\n",
}, {
	name: "gridengine",
	commands: map[string]string{"qstat": `if [ "$*" = "-j 41" ]; then
			printf '%s\n' "job_number:                 41" "hard resource_list:         h_vmem=4G,solver=$SEATS,mesh=1" "soft resource_list:         solver=9"
		else
			printf '%s\n' "job-ID prior name user state submit/start at queue slots ja-task-ID" ------ \
				"  40 0.55500 tail ann r 03/01/2026 12:00:00 all.q@node 1" "  41 0.55500 wing ann r 03/01/2026 12:00:00 all.q@node 1 3"
		fi`},
	job:    "SGE_JOB_SPOOL_DIR=$PWD",
	prolog: "gridengine/prolog 41 3 $(id -un)", starter: "export $(cat environment);", epilog: "gridengine/epilog 41 3",
	requeue: 99, abort: 100,
	sensor: `printf '\nquit\n\n' | gridengine/load-sensor`, sensed: "begin\nglobal:solver:1\nglobal:mesh:1\nend\n",
}}

func TestSchedulersFilesHoldJobsBackUntilTheirSeatsAreBooked(t *testing.T) {
	inFull(t)
	t.Parallel()
	onBothFarms(t, func(t *testing.T, f *farm) {
		for _, s := range standInSchedulers {
			t.Run(s.name, func(t *testing.T) { s.runJob(t, f) })
		}
		t.Run("alternatives of LSF", func(t *testing.T) {
			f.sh(t, 0, `export LSB_JOBID=42 LSFUSER=ann LSB_EFFECTIVE_RSRCREQ="rusage[solver=6.00||mesh=1.00]" LSB_EXEC_RUSAGE="mem 9 mesh 1.00"
				lsf/pre-exec && seatkeeper booking list | grep mesh && lsf/post-exec`)
		})
		t.Run("remote licences of Slurm", func(t *testing.T) { syncRemoteLicences(t, f) })
		for _, file := range []string{"github.yml", "gitlab.yml", "Jenkinsfile"} {
			t.Run(file, func(t *testing.T) { runPipeline(t, f, file) })
		}
	})
}

func (s standInScheduler) runJob(t *testing.T, f *farm) {
	for name, script := range s.commands {
		f.standIn(name, script)
	}
	step := func(seats string, want int, line string) {
		t.Helper()
		f.sh(t, want, "export SEATS="+seats+"; export "+s.job+"; "+line)
	}
	leave := f.occupy(t, farmSeats-1)
	if got := f.sh(t, 0, s.sensor); got != s.sensed {
		t.Errorf("the sensor prints %q, want %q", got, s.sensed)
	}
	f.settings("WAIT=10ms")
	step("6", s.abort, s.prolog)
	step("5", s.requeue, s.prolog)
	step("5", 0, s.epilog)
	f.settings("")
	leave()
	step("5", 0, "SEATKEEPER_TENANT=of-the-job FEATURES=none "+s.prolog)
	f.waitFree(t, 0)
	step("5", 0, s.starter+" cd . && solve true && solve true && seatkeeper checkout mesh") // as if that were killed
	f.wantExtended(t, s.name+"/extend")
	step("5", 0, s.epilog)
	f.waitFree(t, farmSeats)
	f.waitInUse(t, "mesh", 0)
}

// wantExtended expects a script to extend the one booking that there is.
func (f *farm) wantExtended(t *testing.T, script string) {
	t.Helper()
	f.settings("BOOK_FOR=2h")
	f.sh(t, 0, script)
	list, err := f.conn.Client.Queue().BookingList(t.Context(), &pb.BookingListRequest{})
	if err != nil || len(list.Bookings) != 1 || int64(list.Bookings[0].RemainingMs) < time.Hour.Milliseconds() {
		t.Errorf("bookings after %s: %v (%v)", script, list, err)
	}
}

// syncRemoteLicences has stand-ins for a Slurm with slurmdbd, which counts two seats too few.
func syncRemoteLicences(t *testing.T, f *farm) {
	f.standIn("sacctmgr", `echo "$@" >>"$FARM/changes"`)
	f.standIn("scontrol", `case $* in
		"show config") echo "ClusterName             = lab" ;;
		*"show licenses") printf 'LicenseName=%s Total=3 Used=0 Free=3 Reserved=0 Remote=yes\n' other@db solver@db ;;
		"show reservation"*) ;;
		*) echo "$@" >>"$FARM/changes" ;;
	esac`)
	const want = "--immediate modify resource where name=solver server=db set count=5\ndelete ReservationName=seatkeeper-solver\n"
	f.until(t, "rm -f changes; slurm/sync; grep count=5 changes") // a mirror may still list the last job
	if got := f.sh(t, 0, "cat changes"); got != want {
		t.Errorf("sync runs\n%swant\n%s", got, want)
	}
}

// runPipeline runs the step of a CI example while all seats are taken.
func runPipeline(t *testing.T, f *farm, file string) {
	text := f.sh(t, 0, "cat ci/"+file)
	if strings.HasSuffix(file, ".yml") {
		if err := yaml.Unmarshal([]byte(text), new(map[string]any)); err != nil {
			t.Fatal(err)
		}
	}
	if !f.mirrored {
		f.standIn("solve", `[ -n "$SEATKEEPER_LEASE_ID" ]`)
	}
	leave := f.occupy(t, farmSeats)
	step := f.shell(t.Context(), "MODEL=true; "+regexp.MustCompile(`.*seatkeeper run .*`).FindString(text))
	if err := step.Start(); err != nil {
		t.Fatal(err)
	}
	f.until(t, "seatkeeper queue | grep solver")
	leave()
	if err := step.Wait(); err != nil {
		t.Error(err)
	}
}
