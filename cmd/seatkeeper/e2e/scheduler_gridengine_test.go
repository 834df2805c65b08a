//go:build linux

package e2e

import (
	"os"
	"testing"
)

// gridEngineSpool creates a Grid Engine cell (a cluster's configuration) from the unpacked packages in $PACKAGES. The programs
// expect their libraries in /usr/lib, so the test overlays that directory in its own mount namespace.
const gridEngineSpool = `set -e
mount -t overlay overlay -o lowerdir=$PACKAGES/usr/lib:/usr/lib /usr/lib
share=$PACKAGES/usr/share/gridengine
mkdir -p default/common spooldb qmaster/job_scripts execd lib
ln -s /usr/lib/gridengine lib/lx-amd64
sed "s,/var/spool/gridengine,$PWD,; s,sgeadmin,none,; s,/usr/sbin,/usr/lib/gridengine," $share/default-bootstrap >default/common/bootstrap
sed "s,/var/spool/gridengine,$PWD,; s/^\(min_.id\).*/\1 0/; s/^\(load_report_time\).*/\1 00:00:01/
	s,^\(load_sensor\).*,\1 $PWD/gridengine/load-sensor," $share/default-configuration >configuration
echo localhost >default/common/act_qmaster
spoolinit berkeleydb libspoolb $PWD/spooldb init
spooldefaults.bin configuration configuration
spooldefaults.bin complexes $share/util/resources/centry
spooldefaults.bin usersets $share/util/resources/usersets
spooldefaults.bin managers root`

// gridEngineQueue configures one queue, a parallel environment and a project. A job needs one seat of the feature mesh for each
// slot.
const gridEngineQueue = `set -e
qconf -as localhost
(qconf -sc; echo "solver solver INT <= YES JOB 0 0"; echo "mesh mesh INT <= YES YES 0 0") >object; qconf -Mc object
qconf -ssconf | sed 's/^schedule_interval.*/schedule_interval 0:0:1/' >object; qconf -Msconf object
printf '%s\n' 'pe_name smp' 'slots 16' 'user_lists NONE' 'xuser_lists NONE' 'start_proc_args NONE' 'stop_proc_args NONE' 'allocation_rule $pe_slots' \
	'control_slaves FALSE' 'job_is_first_task TRUE' 'urgency_slots min' 'accounting_summary FALSE' 'qsort_args NONE' >object; qconf -Ap object
printf '%s\n' 'name wing' 'oticket 0' 'fshare 0' 'acl NONE' 'xacl NONE' >object; qconf -Aprj object
qconf -sq | sed "s/^qname.*/qname all.q/; s/^hostlist.*/hostlist localhost/; s/^slots.*/slots 16/; s/^pe_list.*/pe_list smp/
	s/^load_thresholds.*/load_thresholds NONE/; s,^shell  *.*,shell /bin/sh,
	s,^prolog.*,prolog root@$PWD/gridengine/prolog \$job_id \$ja_task_id \$job_owner,
	s,^epilog.*,epilog root@$PWD/gridengine/epilog \$job_id \$ja_task_id," >object; qconf -Aq object
qconf -mattr exechost complex_values solver=16,mesh=16 global`

func TestGridEngineJobsGetTheSamePolicyDecisionsAsTheRunCommand(t *testing.T) {
	packages := os.Getenv("SEATKEEPER_GRIDENGINE")
	if packages == "" {
		t.Skip("slow: make test-gridengine runs it")
	}
	if os.Getenv("IN_FARM_NAMESPACES") == "" {
		rerunInNamespaces(t, "mount")
		return
	}
	t.Setenv("PATH", "/usr/lib/gridengine:"+os.Getenv("PATH"))
	f := startPolicyFarm(t)
	cell := []string{"SGE_ROOT=" + f.dir, "SGE_CELL=default", "SGE_QMASTER_PORT=6444", "SGE_EXECD_PORT=6445", "LD_LIBRARY_PATH=/usr/lib/gridengine"}
	f.scriptEnv, f.userEnv = append(f.scriptEnv, cell...), append(f.userEnv, append(cell, "SGE_ND=1", "PACKAGES="+packages)...)
	f.writeSettings("WAIT=10ms")
	f.sh(t, 0, gridEngineSpool)
	f.startDaemon(t, "sge_qmaster >sge_qmaster.log 2>&1", "qconf -sh")
	f.sh(t, 0, gridEngineQueue)
	f.startDaemon(t, "sge_execd >sge_execd.log 2>&1", "qhost -F solver | grep gl:solver=5")

	// "qsub -V" passes the user's environment to the prolog. The prolog must not use the access token in that environment, which
	// is not allowed to set seats aside for a job.
	f.comparePolicies(t, realScheduler{
		submit:    `qsub -terse -V -cwd -j y -P wing -l solver=$SEATS job`,
		cycle:     `true`,
		held:      `qhost -F solver | grep gl:solver=1 && qstat -s p | grep "^ *$JOB "`,
		postponed: `qstat -s ha | grep "^ *$JOB "`,
		hurry:     `qalter -a $(date +%Y%m%d%H%M.%S) $JOB`,
		ended:     `qstat | grep "^ *$JOB .* Eqw " && qdel $JOB`,
		reason:    `cat job.o$JOB`,
	})
	t.Run("seats per slot", func(t *testing.T) {
		f.sh(t, 0, "qsub -b y -cwd -pe smp 2 -l mesh=1 sleep 600")
		f.until(t, `. ./jobs.sh; ask booking list | awk '$2 == "mesh" && $4 == 2' | grep ge-`)
		f.writeSettings("BOOK_FOR=3h")
		f.sh(t, 0, ". ./jobs.sh; gridengine/extend && ask booking list | grep -E ' [23]h'")
		f.sh(t, 0, "qdel -u root")
		f.until(t, `. ./jobs.sh; [ "$(free_seats mesh)" = 4 ]`)
	})
}
