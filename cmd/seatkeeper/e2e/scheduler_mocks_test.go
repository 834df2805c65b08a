//go:build linux

package e2e

import (
	"flag"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/goccy/go-yaml"
	"golang.org/x/sync/errgroup"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// A mockScheduler calls the integration scripts for a batch scheduler as the real scheduler would. It runs task 3 of job 41,
// which requests $SEATS seats of solver, one seat of mesh and some memory.
type mockScheduler struct {
	name     string
	commands map[string]string
	// These fields are shell fragments. job sets the job's environment, and starter precedes the job's command line.
	job, prolog, starter, epilog string
	// requeue and abort are the exit codes with which the prolog makes the scheduler requeue or abort the job.
	requeue, abort int
	// sensor is a command that reports the free seats. It prints sensorOutput when one seat of each feature is free.
	sensor, sensorOutput string
}

// qselectMock selects from lines of job IDs and states as OpenPBS 22 and 23 do. Their server keeps a suspended job in the state
// R, and looks only at the first letter of the selection to include or omit such a job. Only -T lists the subjobs of an array.
func qselectMock(jobs string) string {
	return `while getopts Ts:l: option; do
		case $option in T) subjobs=1 ;; s) states=$OPTARG ;; l) ;; *) exit 2 ;; esac
	done
	echo '` + jobs + `' | while read -r id state; do
		case $id/$subjobs in *]*/) continue ;; esac
		case $state/$states in
		*/ | S/S*) echo "$id" ;;
		S/R*) ;;
		S/*R* | "$state"/*"$state"*) echo "$id" ;;
		esac
	done`
}

// bjobsMock prints the fields that -o names. Each line has a job's ID, index, state, user, project and requirement. The jobs
// belong to other users than the caller, so only "-u all" lists them.
func bjobsMock(jobs string) string {
	return `while [ $# -gt 0 ]; do
		case $1 in -u) shift; users=$1 ;; -o) shift; format=$1 ;; -noheader) bare=1 ;; *) exit 255 ;; esac
		shift
	done
	[ "$users" = all ] || exit 0
	[ -n "$bare" ] || echo "$format"
	case $format in *"delimiter='|'") delimiter='|' ;; *) delimiter=' ' ;; esac
	echo '` + jobs + `' | while read -r jobid jobindex stat user proj_name combined_resreq; do
		line=
		for field in ${format% delimiter=*}; do eval "line=\$line\$delimiter\${$field?}"; done
		echo "${line#?}"
	done`
}

var mockSchedulers = []mockScheduler{{
	name: "pbs",
	commands: map[string]string{
		"qstat": `[ "$*" = "-f 41[3].head" ] && printf '%s\n' "Job Id: $2" "    Resource_List.mem = 4gb" "    Resource_List.mesh = 1" \
			"    Resource_List.ncpus = 8" "    Resource_List.select = 1:ncpus=8" "    Resource_List.solver = $SEATS"`,
		"qselect": qselectMock("40.head R\n41[3].head R"),
	},
	job:    `PBS_JOBID='41[3].head'`,
	prolog: `pbs/prologue "$PBS_JOBID" $(id -un) staff`, starter: ". pbs/profile.sh;", epilog: `pbs/epilogue "$PBS_JOBID" $(id -un) staff`,
	requeue: 2, abort: 1,
	sensor: "pbs/free solver; pbs/free unknown", sensorOutput: "1\n0\n",
}, {
	name:     "lsf",
	commands: map[string]string{"bjobs": bjobsMock("40 0 RUN\n41 3 RUN\n41 4 PEND"), "sleep": `kill $PPID`},
	job: `LSB_JOBID=41 LSB_JOBINDEX=3 LSFUSER=$(id -un) LSB_EXIT_PRE_ABORT=99 ` +
		`LSB_EFFECTIVE_RSRCREQ="select[type == local] rusage[mem=4096.00,solver=$SEATS.00:duration=1m:mesh=1.00/job] span[hosts=1]"`,
	prolog: "lsf/pre-exec", starter: ". lsf/starter;", epilog: "lsf/post-exec",
	requeue: 1, abort: 99,
	sensor:       "LSF_RESOURCES='scratch mesh solver' lsf/elim.seatkeeper; LSF_RESOURCES=scratch ELIM_ABORT_VALUE=97 lsf/elim.seatkeeper; echo $?",
	sensorOutput: "2 solver 1 mesh 1\n97\n",
}, {
	name: "gridengine",
	commands: map[string]string{"qstat": `if [ "$*" = "-j 41" ]; then
			printf '%s\n' "job_number:                 41" "hard resource_list:         h_vmem=4G,solver=$SEATS,mesh=1" "soft resource_list:         solver=9"
		else
			echo "<job_info><queue_info><job_list><JB_job_number>40</JB_job_number></job_list>"
			echo "<job_list><JB_job_number>41</JB_job_number><tasks>3</tasks></job_list></queue_info></job_info>"
		fi`},
	job:    "SGE_JOB_SPOOL_DIR=$PWD",
	prolog: "gridengine/prolog 41 3 $(id -un)", starter: "export $(cat environment);", epilog: "gridengine/epilog 41 3",
	requeue: 99, abort: 100,
	sensor: `printf '\nquit\n\n' | gridengine/load-sensor`, sensorOutput: "begin\nglobal:solver:1\nglobal:mesh:1\nend\n",
}}

func TestSchedulerScriptsDelayAJobUntilSeatsAreSetAsideForIt(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	onBothFarms(t, func(t *testing.T, f *farm) {
		for _, s := range mockSchedulers {
			t.Run(s.name, func(t *testing.T) { s.runJob(t, f) })
		}
		t.Run("alternatives of LSF", func(t *testing.T) {
			f.sh(t, 0, `export LSB_JOBID=42 LSFUSER=ann LSB_EFFECTIVE_RSRCREQ="rusage[solver=6.00||mesh=1.00]" LSB_EXEC_RUSAGE="mem 9 mesh 1.00"
				lsf/pre-exec && seatkeeper booking list | grep mesh && lsf/post-exec`)
		})
		t.Run("alternatives of Slurm", func(t *testing.T) { bookSlurmAlternatives(t, f) })
		t.Run("functions for other schedulers", func(t *testing.T) {
			f.sh(t, 0, `. ./jobs.sh; book j0 ann "" && book j1 ann "mem=4G mesh" && echo j1 | extend && [ "$(free_seats mesh)" = 0 ] &&
				{ book j2 ann mesh=2; [ $? = "$NEVER" ]; } && unbook j1 && unbook j1 && [ "$(free_seats mesh)" = 1 ]`)
		})
		t.Run("exit codes for temporary and permanent denials", func(t *testing.T) {
			const prolog = "seatkeeper scheduler prolog custom --features mesh --wait 10ms "
			f.sh(t, 65, prolog+"large ann mesh=2")
			f.sh(t, 0, prolog+"first ann mesh")
			f.sh(t, 75, prolog+"second ann mesh")
			f.sh(t, 0, "seatkeeper scheduler epilog custom first")
		})
		if !f.mirrored {
			t.Run("reserved seats", func(t *testing.T) { bookReservedSeats(t, f) })
			t.Run("QOS of Slurm", func(t *testing.T) { bookForSlurmQOS(t, f) })
			t.Run("editions", func(t *testing.T) { bookEditions(t, f) })
			t.Run("job prefix", func(t *testing.T) { bookWithPrefix(t, f) })
			t.Run("suspended and unreachable jobs", func(t *testing.T) { extendStartedJobs(t, f) })
			t.Run("postponed PBS jobs", func(t *testing.T) { postponePBSJobs(t, f) })
		}
		t.Run("Slurm remote licenses", func(t *testing.T) { syncRemoteLicenses(t, f) })
		for _, file := range []string{"github.yml", "gitlab.yml", "Jenkinsfile"} {
			t.Run(file, func(t *testing.T) { runPipeline(t, f, file) })
		}
	})
}

func (s mockScheduler) runJob(t *testing.T, f *farm) {
	for name, script := range s.commands {
		// SEATS is read from a file, because the scheduler scripts clear the environment.
		f.mockProgram(name, `SEATS=$(cat "$FARM/requested" 2>/dev/null); `+script)
	}
	step := func(seats string, want int, line string) {
		t.Helper()
		f.writeScript("requested", seats)
		f.sh(t, want, "export SEATS="+seats+"; export "+s.job+"; "+line)
	}
	leave := f.occupy(t, farmSeats-1)
	if got := f.sh(t, 0, s.sensor); got != s.sensorOutput {
		t.Errorf("the sensor prints %q, want %q", got, s.sensorOutput)
	}
	f.writeSettings("WAIT=10ms")
	step("6", s.abort, s.prolog)
	step("5", s.requeue, s.prolog)
	step("5", 0, s.epilog)
	f.writeSettings("")
	leave()
	step("5", 0, "SEATKEEPER_ADDR=127.0.0.1:1 SEATKEEPER_TENANT=of-the-job PROGRAM=false SETTINGS=/dev/null FEATURES=none "+s.prolog)
	f.waitFree(t, 0)
	// The job leaves a seat of the feature mesh checked out, as a killed program would.
	step("5", 0, s.starter+" cd . && solve true && solve true && seatkeeper checkout mesh")
	f.wantExtended(t, s.name+"/extend")
	step("5", 0, s.epilog)
	f.waitFree(t, farmSeats)
	f.waitInUse(t, "mesh", 0)
}

// wantExtended runs a script, and checks that the seats that are set aside for a job now expire later.
func (f *farm) wantExtended(t *testing.T, script string) {
	t.Helper()
	f.writeSettings("BOOK_FOR=2h")
	f.sh(t, 0, script)
	list, err := f.conn.Client.Queue().BookingList(t.Context(), &pb.BookingListRequest{})
	if err != nil || len(list.Bookings) != 1 || int64(list.Bookings[0].RemainingMs) < time.Hour.Milliseconds() {
		t.Errorf("bookings after %s: %v (%v)", script, list, err)
	}
}

// extendStartedJobs checks that a job keeps its booking in every state in which it has started and may continue, and in no other.
func extendStartedJobs(t *testing.T, f *farm) {
	f.writeSettings("BOOK_FOR=3h")
	defer f.writeSettings("")
	f.mockProgram("qselect", qselectMock("1.head R\n2.head S\n3.head U\n4[1].head R\n5.head Q"))
	f.mockProgram("bjobs", bjobsMock("1 0 RUN\n2 0 SSUSP\n3 0 USUSP\n4 1 UNKWN\n5 0 PSUSP"))
	for scheduler, jobs := range map[string][]string{
		"pbs": {"pbs-1.head", "pbs-2.head", "pbs-3.head", "pbs-4[1].head", "pbs-5.head"},
		"lsf": {"lsf-1.0", "lsf-2.0", "lsf-3.0", "lsf-4.1", "lsf-5.0"},
	} {
		for _, job := range jobs {
			f.mustSucceed(t, "booking", "create", job, "solver", "--for", "1h")
		}
		var list pb.BookingListResponse
		mustJSON(t, f.sh(t, 0, scheduler+"/extend >&2 && seatkeeper booking list --json"), &list)
		if len(list.Bookings) != len(jobs) {
			t.Errorf("the bookings are %v, want %v", list.Bookings, jobs)
		}
		for _, b := range list.Bookings {
			pending := b.Id == jobs[4]
			if extended := int64(b.RemainingMs) > time.Hour.Milliseconds(); extended == pending {
				t.Errorf("after %s/extend, %s expires in %d ms", scheduler, b.Id, b.RemainingMs)
			}
			f.mustSucceed(t, "booking", "cancel", b.Id)
		}
	}
}

// bookSlurmAlternatives tests jobs that request one of several licenses, such as "solver:2|mesh". It uses a mock, because
// Debian's Slurm does not accept that syntax.
func bookSlurmAlternatives(t *testing.T, f *farm) {
	f.mockProgram("scontrol", `printf 'LicenseName=%s Total=5\n' solver solver@othersite`)
	for _, c := range []struct{ requested, allocated, want string }{
		{"solver:2|mesh", "mesh:1", "mesh 1\n"},
		{"mesh:2|solver:2", "", "solver 2\n"},
		{"solver,solver", "", "solver 2\n"},
		{"solver@othersite,mesh", "", "mesh 1\n"},
	} {
		f.mockProgram("squeue", "echo "+c.allocated)
		got := f.sh(t, 0, "export SLURM_CLUSTER_NAME=lab SLURM_JOB_ID=7 SLURM_JOB_USER=ann SLURM_JOB_LICENSES='"+c.requested+`'
			slurm/prolog && seatkeeper booking list | awk 'NR > 1 { print $2, $4 }' && slurm/epilog`)
		if got != c.want {
			t.Errorf("%s books %q, want %q", c.requested, got, c.want)
		}
	}
}

// bookForSlurmQOS checks that the QOS becomes the project, even with a Slurm that does not pass it to the prolog.
func bookForSlurmQOS(t *testing.T, f *farm) {
	f.writeSettings("PROJECT_FROM=qos")
	defer f.writeSettings("")
	f.mockProgram("squeue", `case "$*" in *--jobs=7*QOS*) echo high ;; esac`)
	for variable, want := range map[string]string{"": "high", "SLURM_JOB_QOS=low": "low"} {
		got := f.sh(t, 0, "export SLURM_CLUSTER_NAME=lab SLURM_JOB_ID=7 SLURM_JOB_USER=ann SLURM_JOB_LICENSES=solver "+variable+`
			slurm/prolog && seatkeeper booking list && slurm/epilog`)
		if !strings.Contains(got, " "+want+" ") {
			t.Errorf("with %q, the booking lacks the project %s:\n%s", variable, want, got)
		}
	}
}

// bookReservedSeats checks that a PBS job and an LSF job get seats that the policy reserves for their project.
func bookReservedSeats(t *testing.T, f *farm) {
	f.writeSettings("WAIT=10ms")
	defer f.writeSettings("")
	f.writeScript("policy.yaml", "reserve: [{feature: solver, project: wing, seats: 5}]")
	f.sh(t, 0, "seatkeeper policy apply policy.yaml")
	defer f.sh(t, 0, "echo {} >policy.yaml; seatkeeper policy apply policy.yaml")
	f.mockProgram("qselect", qselectMock("43.head Q"))
	f.mockProgram("qstat", `printf '%s\n' "Job Id: 43.head" " Job_Owner = ann@login" " project = wing" " Resource_List.select = 2:solver=2"`)
	f.mockProgram("bjobs", bjobsMock("43 0 PEND ann wing rusage[solver=4.00]"))
	f.mockProgram("bpost", `echo "$@" >"$FARM/posted"`)
	f.mockProgram("sleep", "kill $PPID") // terminates LSF's load reporting script (ELIM) after its first report
	for _, line := range []string{
		`[ "$(pbs/free solver)" = 5 ]`,
		`pbs/prologue 43.head ann && seatkeeper booking list | grep 'solver.* 4 .*ann .*wing.*PBS job 43.head' && pbs/epilogue 43.head`,
		`lsf/elim.seatkeeper | grep 'solver 5'`,
		`LSB_PROJECT_NAME=tail lsf/pre-exec; [ $? = 1 ] && grep 'reserved_for_others.* 43$' posted`,
		`LSB_PROJECT_NAME=wing lsf/pre-exec && lsf/post-exec`,
	} {
		f.sh(t, 0, "export LSB_JOBID=43 LSFUSER=ann LSB_EFFECTIVE_RSRCREQ='rusage[solver=4.00]'; "+line)
	}
}

// bookWithPrefix configures a prefix for the names of bookings (seats that are set aside for a job), and checks that the prolog
// and the job use the same name.
func bookWithPrefix(t *testing.T, f *farm) {
	f.writeScript("prefix", "\ufeff# This is the site in the east.\r\neast-\r\n")
	defer f.sh(t, 0, "rm prefix")
	slurm := mockScheduler{
		job:    "SLURM_CLUSTER_NAME=lab SLURM_JOB_ID=7 SLURM_JOB_USER=$(id -un) SLURM_JOB_LICENSES=solver",
		prolog: "slurm/prolog", starter: "$(slurm/task-prolog);", epilog: "slurm/epilog",
	}
	for _, s := range append([]mockScheduler{slurm}, mockSchedulers...) {
		for name, script := range s.commands {
			f.mockProgram(name, "SEATS=1; "+script)
		}
		got := f.sh(t, 0, "export SEATS=1; export "+s.job+"; "+s.prolog+"; "+s.starter+
			` echo "$SEATKEEPER_BOOKING"; seatkeeper run solver --booking "$SEATKEEPER_BOOKING" -- true && `+s.epilog)
		if !strings.HasPrefix(got, "east-") {
			t.Errorf("after %s, the job uses the booking %s", s.prolog, got)
		}
		f.waitFree(t, farmSeats)
	}
}

// postponePBSJobs tests the prologue with a PBS server that does not let the execution host alter jobs.
func postponePBSJobs(t *testing.T, f *farm) {
	f.writeSettings("WAIT=10ms")
	defer f.writeSettings("")
	f.writeScript("policy.yaml", "reserve: [{feature: solver, project: wing, seats: 5}]")
	f.sh(t, 0, "seatkeeper policy apply policy.yaml")
	defer f.sh(t, 0, "echo {} >policy.yaml; seatkeeper policy apply policy.yaml")
	f.mockProgram("qstat", `printf '%s\n' "Job Id: $2" " Resource_List.solver = 1"`)
	f.mockProgram("qalter", `echo "$3" >>"$FARM/altered"; echo "qalter: Unauthorized Request" >&2; exit 1`)
	if got := f.sh(t, 2, "pbs/prologue 44.head ann 2>&1"); !strings.Contains(got, "operators") {
		t.Errorf("the prologue does not name the missing permission: %s", got)
	}
	f.sh(t, 2, "pbs/prologue '45[1].head' ann")
	if got := f.sh(t, 0, "cat altered"); got != "44.head\n" {
		t.Errorf("qalter was run for %q, but PBS cannot alter a subjob", got)
	}
}

var extendedBookings = flag.Int("bookings", 20, "how many bookings the test of the scheduler scripts extends")

func TestSchedulerScriptRenewsTheSeatsOfAllActiveJobsInOneCall(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	n := *extendedBookings
	s := startCluster(t, withFeatures(unsharedFeature("solver", n+1, lease.DefaultProfile)))
	f := newFarm(t, s, s.envWithRole(t, "scheduler"), s.adminEnv())
	var requests errgroup.Group
	requests.SetLimit(16)
	for job := range n + 1 {
		requests.Go(func() error {
			_, err := f.conn.Client.Queue().BookingCreate(t.Context(), &pb.BookingCreateRequest{
				Id: fmt.Sprint("pbs-", job), Items: []*pb.Item{{Feature: "solver", Count: 1}}, ForMs: uint64(time.Hour.Milliseconds()),
			})
			return err
		})
	}
	if err := requests.Wait(); err != nil {
		t.Fatal(err)
	}
	// The scheduler reports jobs 1 to n+1 as active. Job 0 is not active, so its seats must keep their expiry time.
	f.mockProgram("qselect", fmt.Sprint("seq ", n+1))
	f.mockProgram("counted", `echo >>"$FARM/processes"; exec seatkeeper "$@"`)
	f.writeSettings("BOOK_FOR=3h PROGRAM=counted")
	began := time.Now()
	f.sh(t, 0, "pbs/extend && [ $(wc -l <processes) = 1 ]")
	t.Logf("extended %d bookings in %v", n, time.Since(began))
	var list pb.BookingListResponse
	mustJSON(t, f.sh(t, 0, "seatkeeper booking list --json"), &list)
	for _, b := range list.Bookings {
		if extended := int64(b.RemainingMs) > time.Hour.Milliseconds(); extended == (b.Id == "pbs-0") {
			t.Fatalf("%s expires in %d ms", b.Id, b.RemainingMs)
		}
	}
	if len(list.Bookings) != n+1 {
		t.Errorf("%d bookings, want %d", len(list.Bookings), n+1)
	}
}

// bookEditions checks that a job can request a specific version and variant of a feature. The feature has three pools, and the
// job must not simply get the first one.
func bookEditions(t *testing.T, f *farm) {
	const entry = "feature: cam\nversion: %s\nvariant: %s\ncount: %d\nserial: cam-%[3]d\nexpiry: never\n\n"
	f.applyLicense(t, "editions", fmt.Sprintf(entry, "2024.0", "basic", 9)+fmt.Sprintf(entry, "2027.0", "basic", 3)+fmt.Sprintf(entry, "2027.0", "pro", 2))
	f.writeSettings("FEATURES='cam:VERSION=2027.0:VARIANT=basic campro=cam:VARIANT=pro'")
	defer f.writeSettings("")
	f.sh(t, 0, `. ./jobs.sh; is_feature campro && book j1 ann "cam=2 campro" && [ "$(free_seats campro)" = 1 ]`)
	if got, want := f.sh(t, 0, `printf '\nquit\n' | gridengine/load-sensor`), "begin\nglobal:cam:1\nglobal:campro:1\nend\n"; got != want {
		t.Errorf("the load sensor reports\n%swant\n%s", got, want)
	}
	f.sh(t, 75, "seatkeeper run cam:2027.0=2 --variant basic --user bob -- true")
	f.sh(t, 0, "seatkeeper run cam:2027.0=2 --variant basic --user ann --booking j1 -- true")
	f.sh(t, 0, ". ./jobs.sh; unbook j1")
}

// syncRemoteLicenses checks that the script slurm/sync raises the license count in a mock Slurm database from 3 to 5 seats.
func syncRemoteLicenses(t *testing.T, f *farm) {
	f.mockProgram("sacctmgr", `case $* in
		*"show resource"*) cat "$FARM/count" ;;
		*) echo "$@" >>"$FARM/changes" ;;
	esac`)
	f.writeScript("count", "3\n")
	f.mockProgram("squeue", "")
	f.mockProgram("sinfo", "")
	f.mockProgram("scontrol", `case $* in
		"show config") echo "ClusterName             = lab" ;;
		*"show licenses") printf 'LicenseName=%s Total=3 Used=0 Free=3 Reserved=0 Remote=yes\n' other@db solver@db ;;
		"show reservation"*) ;;
		*) echo "$@" >>"$FARM/changes" ;;
	esac`)
	const want = "--immediate modify resource where name=solver server=db set count=5\ndelete ReservationName=seatkeeper-solver\n"
	// Retry, because the cluster may not have seen the previous job's check-in at the third-party license server yet.
	f.until(t, "rm -f changes; slurm/sync; grep count=5 changes")
	if got := f.sh(t, 0, "cat changes"); got != want {
		t.Errorf("sync runs\n%swant\n%s", got, want)
	}
	// Slurm's database now has 6 licenses, of which 3 belong to this Slurm cluster. The script must not lower the total.
	f.writeScript("count", "6\n")
	if got := f.sh(t, 0, "rm changes; slurm/sync; cat changes"); strings.Contains(got, "count=") {
		t.Errorf("sync lowers the site's count of 6:\n%s", got)
	}
}

// runPipeline runs the "seatkeeper run" step of an example CI pipeline while all seats are taken.
func runPipeline(t *testing.T, f *farm, file string) {
	text := f.sh(t, 0, "cat ci/"+file)
	if strings.HasSuffix(file, ".yml") {
		if err := yaml.Unmarshal([]byte(text), new(map[string]any)); err != nil {
			t.Fatal(err)
		}
	}
	if !f.mirrored {
		f.mockProgram("solve", `[ -n "$SEATKEEPER_LEASE_ID" ]`)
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
