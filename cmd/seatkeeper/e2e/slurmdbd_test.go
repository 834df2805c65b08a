//go:build linux

package e2e

import (
	"os"
	"strings"
	"testing"
)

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

func TestSlurmRemoteLicensesAreBookedAndSynced(t *testing.T) {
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
