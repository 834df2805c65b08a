//go:build linux

package e2e

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// slurmConf configures one Slurm node. Slurm gets more licenses than the cluster has seats, so that jobs are delayed only by
// Seatkeeper's prolog script. The option cred_expire is short because a requeued job must wait that long to start again.
const slurmConf = `ClusterName=lab
SlurmctldHost=localhost(127.0.0.1)
AuthInfo=socket=FARM/munge,cred_expire=8
StateSaveLocation=FARM/state
SlurmdSpoolDir=FARM/spool
SlurmctldPidFile=FARM/slurmctld.pid
SlurmdPidFile=FARM/slurmd.pid
SlurmctldLogFile=FARM/slurmctld.log
SlurmdLogFile=FARM/slurmd.log
MailProg=/bin/true
ProctrackType=proctrack/pgid
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU
SlurmdParameters=config_overrides
SchedulerParameters=batch_sched_delay=0,sched_interval=1
BatchStartTimeout=120
MinJobAge=3600
MaxArraySize=10000
NodeName=localhost NodeAddr=127.0.0.1 CPUs=16
PartitionName=all Nodes=localhost Default=YES
Licenses=solver:16,other:16
PrologSlurmctld=FARM/slurm/prolog
EpilogSlurmctld=FARM/slurm/epilog
TaskProlog=FARM/slurm/task-prolog
`

var slurmPrograms = []string{"slurmctld", "slurmd", "sbatch", "munged"}

// SEATKEEPER_SLURM_JOBS sets the number of jobs that compete for the seats. "make test-slurm" uses 500.
func TestSlurmStartsNoJobBeforeSeatsAreSetAsideForIt(t *testing.T) {
	skipIfShort(t)
	if os.Getenv("IN_FARM_NAMESPACES") == "" {
		t.Parallel()
		rerunInNamespaces(t, slurmPrograms...)
		return
	}
	jobs, err := strconv.Atoi(cmp.Or(os.Getenv("SEATKEEPER_SLURM_JOBS"), "10"))
	if err != nil {
		t.Fatal(err)
	}
	onBothFarms(t, func(t *testing.T, f *farm) {
		startSlurm(t, f)
		t.Run("many jobs", func(t *testing.T) { testSlurmManyJobs(t, f, jobs) })
		if !f.mirrored {
			t.Run("many refused jobs", func(t *testing.T) { testSlurmManyDeniedJobs(t, f, jobs) })
			t.Run("requeued, killed, refused", func(t *testing.T) { testSlurmRequeue(t, f) })
		}
	})
}

// rerunInNamespaces runs the test again in new namespaces, so that the scheduler's ports are free and no process outlives the
// test.
func rerunInNamespaces(t *testing.T, programs ...string) {
	for _, tool := range append(programs, "ip", "unshare") {
		if _, err := exec.LookPath(tool); err != nil || os.Getuid() != 0 {
			t.Skipf("it needs root and %s", tool)
		}
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	// Slurm resolves no name on a host whose only address is 127.0.0.1. The shell keeps running to reap orphaned processes.
	const setup = `ip link set lo up && ip address add 127.0.0.2/8 dev lo && hostname localhost && "$@"; exit`
	cmd := exec.CommandContext(t.Context(), "unshare", "--net", "--uts", "--pid", "--mount-proc", "--fork", "--kill-child",
		"sh", "-c", setup, "sh", self, "-test.v", "-test.run", "^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), "IN_FARM_NAMESPACES=1")
	out, err := cmd.CombinedOutput()
	if t.Logf("%s", out); err != nil {
		t.Fatal(err)
	}
}

func startSlurm(t *testing.T, f *farm) {
	configureSlurm(t, f, slurmConf)
	startSlurmDaemons(t, f)
}

// configureSlurm writes slurm.conf and starts munged, which all of Slurm's programs need.
func configureSlurm(t *testing.T, f *farm, conf string) {
	f.writeScript("slurm.conf", strings.ReplaceAll(conf, "FARM", f.dir))
	f.sh(t, 0, "umask 077; mkdir state spool; head -c 128 /dev/urandom >munge.key")
	f.scriptEnv = append(slices.Clip(f.scriptEnv), "export SLURM_CONF="+f.dir+"/slurm.conf") // Slurm does not pass it to the prolog
	f.writeSettings("")
	f.startDaemon(t, "munged --foreground --force --key-file=$PWD/munge.key --socket=$PWD/munge --pid-file=$PWD/munge.pid --seed-file=$PWD/munge.seed", "test -S munge")
}

func startSlurmDaemons(t *testing.T, f *farm) {
	f.startDaemon(t, "slurmctld -D", "scontrol ping | grep UP")
	f.startDaemon(t, "slurmd -D", "sinfo --noheader --format=%t | grep -x idle")
}

// testSlurmManyJobs submits jobs that run two programs each, while all seats are in use outside Slurm. After the seats are
// released, every job must succeed, and no more jobs may run at once than there are seats.
func testSlurmManyJobs(t *testing.T, f *farm, jobs int) {
	leave := f.occupy(t, farmSeats)
	f.sh(t, 0, fmt.Sprintf(`touch steps; sbatch --array=1-%d --licenses=other:1,solver --output=/dev/null \
		--wrap='echo begins >>steps; solve sleep 0.3 && solve true; echo ends=$? >>steps'`, jobs))
	f.until(t, "seatkeeper queue | grep 'booking slurm-lab-[0-9]*, Slurm job'")
	began := time.Now()
	leave()
	for n := 1; n <= jobs; n++ {
		f.until(t, fmt.Sprintf("test $(grep -c ends steps) -ge %d", n))
	}
	running, most, failed := 0, 0, 0
	for step := range strings.FieldsSeq(f.sh(t, 0, "cat steps")) {
		if step == "begins" {
			running++
		} else if running--; step != "ends=0" {
			failed++
		}
		most = max(most, running)
	}
	if t.Logf("%d jobs in %v: %d failed, at most %d ran at once", jobs, time.Since(began).Round(time.Second), failed, most); failed > 0 || most > farmSeats {
		t.Fail()
	}
	f.waitFree(t, farmSeats)
}

// testSlurmManyDeniedJobs submits jobs that can never get their seats. Each prolog cancels its job, so Slurm may kill the prolog
// before it exits.
func testSlurmManyDeniedJobs(t *testing.T, f *farm, jobs int) {
	array := strings.TrimSpace(f.sh(t, 0, fmt.Sprintf("sbatch --parsable --array=1-%d --licenses=solver:%d --output=/dev/null --wrap='touch ran'", jobs, farmSeats+1)))
	tasks := "squeue --noheader --array --states=all --jobs=" + array + " --Format='State:0 ,RestartCnt:0'"
	for n := 1; n <= jobs; n += 10 {
		f.until(t, fmt.Sprintf("test $(%s | grep -c CANCELLED) -ge %d", tasks, min(n+9, jobs)))
	}
	if requeued := jobs - strings.Count(f.sh(t, 0, tasks), "CANCELLED 0\n"); requeued > 0 {
		t.Errorf("%d of %d jobs were requeued after the prolog had canceled them", requeued, jobs)
	}
	f.sh(t, 0, "test ! -e ran")
}

func testSlurmRequeue(t *testing.T, f *farm) {
	leave := f.occupy(t, farmSeats-1)
	f.writeSettings("WAIT=10ms")
	submit := func(licenses, script string) string {
		return strings.TrimSpace(f.sh(t, 0, "sbatch --parsable --output=/dev/null --licenses="+licenses+" --wrap='"+script+"'"))
	}
	job, tooLarge := submit("solver,solver", "solve sleep 600"), submit("solver:6", "true")
	f.until(t, "scontrol show job "+tooLarge+" | grep JobState=CANCELLED")
	f.sh(t, 0, "scontrol show job "+tooLarge+" | grep 'Comment=.*too_many_requested' && grep too_many_requested syslog")
	once := strings.TrimSpace(f.sh(t, 0, "sbatch --parsable --output=/dev/null --no-requeue --licenses=solver:2 --wrap=true"))
	f.until(t, "scontrol show job "+once+" | grep JobState=CANCELLED")
	f.sh(t, 0, "scontrol show job "+once+" | grep 'Comment=.*no_seats'")
	f.until(t, "scontrol show job "+job+" | grep 'Restarts=[1-9]'")
	leave()
	f.waitInUse(t, "solver", 1)
	f.wantExtended(t, "slurm/extend")

	// The script slurm/sync creates a Slurm reservation that blocks 11 of the 16 Slurm licenses, leaving one for each seat.
	f.sh(t, 0, "slurm/sync && scontrol show reservation | grep solver:11")
	f.sh(t, 0, "seatkeeper booking create elsewhere solver=2 --for 1h && slurm/sync && scontrol show reservation | grep solver:13")
	next := submit("solver:2", "solve true")
	f.until(t, "scontrol show job "+next+" | grep 'JobState=PENDING Reason=Licenses'")
	f.sh(t, 0, "scancel --full --signal=KILL "+job)
	f.until(t, "scontrol show job "+next+" | grep JobState=COMPLETED")
	f.waitFree(t, farmSeats-2)
}

func TestSlurmJobsGetTheSamePolicyDecisionsAsTheRunCommand(t *testing.T) {
	if os.Getenv("SEATKEEPER_SLURM_JOBS") == "" {
		t.Skip("slow: make test-slurm runs it")
	}
	if os.Getenv("IN_FARM_NAMESPACES") == "" {
		rerunInNamespaces(t, slurmPrograms...)
		return
	}
	f := startPolicyFarm(t)
	startSlurm(t, f.farm)
	f.writeSettings("WAIT=10ms")
	f.comparePolicies(t, realScheduler{
		submit:    `slurm/sync; sbatch --parsable --output=/dev/null --comment=mine --account=wing --licenses=solver:$SEATS job`,
		cycle:     `slurm/sync`,
		held:      `slurm/sync && scontrol show reservation | grep solver:15 && scontrol show job $JOB | grep 'PENDING Reason=Licenses'`,
		postponed: `slurm/sync && [ $(SLURM_TIME_FORMAT=%s squeue --noheader --jobs=$JOB --Format=EligibleTime) -gt $(($(date +%s) + 60)) ]`,
		hurry:     `scontrol update JobId=$JOB StartTime=now`,
		ended:     `scontrol show job $JOB | grep JobState=CANCELLED`,
		reason:    `scontrol show job $JOB | grep 'Comment=mine '`,
	})
	t.Run("outage", func(t *testing.T) {
		f.writeSettings("WAIT=10ms SEATKEEPER_TIMEOUT=1s")
		for _, n := range f.Nodes {
			n.Kill()
		}
		job := strings.TrimSpace(f.sh(t, 0, "sbatch --parsable --output=/dev/null --licenses=solver --wrap=true"))
		f.until(t, "scontrol --oneliner show job "+job+" | grep 'JobState=PENDING.*Comment=.*unreachable'")
	})
}

// slurmAccounting connects Slurm to slurmdbd. For that connection, AccountingStoragePass names the socket of munged.
const slurmAccounting = `AccountingStorageType=accounting_storage/slurmdbd
AccountingStorageHost=localhost
AccountingStoragePass=FARM/munge
`

const slurmdbdConf = `AuthInfo=socket=FARM/munge
DbdHost=localhost
SlurmUser=root
PidFile=FARM/slurmdbd.pid
LogFile=FARM/slurmdbd.log
StorageType=accounting_storage/mysql
StorageHost=127.0.0.1
StorageUser=root
`

// startSlurmWithDatabase starts MariaDB, slurmdbd and Slurm. Their ports exist only in the test's network namespace.
func startSlurmWithDatabase(t *testing.T, f *farm) {
	const database = " --no-defaults --user=root --datadir=$PWD/database --innodb-log-file-size=8M --innodb-flush-log-at-trx-commit=0"
	configureSlurm(t, f, slurmConf+slurmAccounting)
	f.writeScript("slurmdbd.conf", strings.ReplaceAll(slurmdbdConf, "FARM", f.dir))
	f.sh(t, 0, "chmod 600 slurmdbd.conf && mariadb-install-db"+database)
	f.startDaemon(t, "mariadbd"+database+" --skip-grant-tables --bind-address=127.0.0.1 --socket=$PWD/mariadb --log-error=$PWD/mariadbd.log",
		"grep 'ready for connections' mariadbd.log")
	f.startDaemon(t, "slurmdbd -D", "sacctmgr show cluster")
	f.sh(t, 0, "sacctmgr --immediate add cluster lab && sacctmgr --immediate add cluster annex")
	startSlurmDaemons(t, f)
}

func TestSlurmIntegrationSupportsLicensesDefinedInSlurmdbd(t *testing.T) {
	if os.Getenv("SEATKEEPER_SLURM_JOBS") == "" {
		t.Skip("slow: make test-slurm runs it")
	}
	if os.Getenv("IN_FARM_NAMESPACES") == "" {
		rerunInNamespaces(t, append([]string{"slurmdbd", "mariadbd", "mariadb-install-db"}, slurmPrograms...)...)
		return
	}
	f := startFarm(t, false, plain())
	const entry = "version: 1.0\ncount: 10\nexpiry: never\n\n"
	f.applyLicense(t, "remote", "feature: FlowSim\nserial: flow\n"+entry+"feature: shared\nserial: shared\n"+entry)
	startSlurmWithDatabase(t, f)
	f.writeSettings("FEATURES='FlowSim shared unlisted'")
	for _, resource := range []string{
		"name=FlowSim count=10 cluster=lab percentallowed=100",
		"name=shared count=10 cluster=lab,annex percentallowed=50",
		"name=typo count=1 cluster=lab percentallowed=100",
	} {
		f.sh(t, 0, "sacctmgr --immediate add resource server=seatkeeper type=license "+resource)
	}
	f.until(t, "[ $(scontrol show licenses | grep -c @seatkeeper) = 3 ]")
	run := func(t *testing.T, licenses, script string) string {
		t.Helper()
		job := strings.TrimSpace(f.sh(t, 0, "sbatch --parsable --output=output --licenses="+licenses+" --wrap='"+script+"'"))
		f.until(t, "scontrol show job "+job+" | grep -E 'JobState=(COMPLETED|FAILED)'")
		return f.sh(t, 0, "cat output")
	}

	t.Run("a name with capital letters", func(t *testing.T) {
		got := run(t, "flowsim@seatkeeper:2", `seatkeeper run FlowSim=2 --booking "$SEATKEEPER_BOOKING" -- echo solved`)
		if got != "solved\n" {
			t.Errorf("the job printed %q", got)
		}
		f.until(t, "[ $(seatkeeper free FlowSim) = 10 ]")
		f.sh(t, 0, "seatkeeper booking create elsewhere FlowSim=3 --for 1h && slurm/sync && scontrol show reservation | grep flowsim@seatkeeper:3")
		f.sh(t, 0, "seatkeeper booking cancel elsewhere && slurm/sync && ! scontrol show reservation | grep flowsim")
	})
	t.Run("names that match nothing", func(t *testing.T) {
		run(t, "typo@seatkeeper", "true")
		f.sh(t, 0, "grep 'warning.*typo@seatkeeper' syslog")
		f.sh(t, 0, "slurm/sync 2>warnings && grep 'warning.*typo@seatkeeper' warnings && grep 'warning.*unlisted' warnings")
	})
	t.Run("a license that two clusters share", func(t *testing.T) {
		const count = "sacctmgr --noheader --parsable2 show resource where name=shared format=count"
		if got := f.sh(t, 0, "seatkeeper booking create other shared=4 --for 1h >/dev/null && slurm/sync && "+count); got != "10\n" {
			t.Fatalf("with 6 of 10 seats free, sync set the count to %s", got)
		}
		f.sh(t, 0, "seatkeeper booking cancel other && sacctmgr --immediate modify resource where name=shared server=seatkeeper set count=4")
		f.until(t, "scontrol --oneliner show licenses | grep 'shared@seatkeeper Total=2 '")
		if got := f.sh(t, 0, "slurm/sync && "+count); got != "10\n" {
			t.Errorf("with 10 seats licensed, sync raised the count of 4 to %s", got)
		}
	})
}
