package debuglog

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func sharing(rules ...string) Sharing { return must(ParseSharing(rules)) }

// usageLines returns one OUT or IN log line for each holder. A holder is written as "VENDOR FEATURE USER@HOST".
func usageLines(clock, word string, holders ...string) (log string) {
	for _, h := range holders {
		fields := strings.Fields(h)
		log += fmt.Sprintf("%s (%s) %s: %q %s\n", clock, fields[0], word, fields[1], fields[2])
	}
	return log
}

// oneHourLog returns a log in which each holder has a seat from 9:00 to 10:00.
func oneHourLog(holders ...string) string {
	return morningTimestamp + usageLines(" 9:00:00", "OUT", holders...) + usageLines("10:00:00", "IN", holders...)
}

func TestSharingRulesDetermineWhichCheckoutsShareASeat(t *testing.T) {
	log := oneHourLog("acme cad ann@a", "acme cad ann@a", "acme cad ann@b", "acme cad ann@c", "acme cad bob@a",
		"acme fem ann@a", "acme fem ann@a", "beta sim ann@a", "beta sim ann@a")
	for rules, want := range map[string]string{
		"":                             "cad 5 300m 5 0/0, fem 2 120m 2 0/0, sim 2 120m 2 0/0",
		"user+host":                    "cad 5 240m 4 0/0, fem 2 60m 1 0/0, sim 2 60m 1 0/0",
		"acme=host":                    "cad 5 180m 3 0/0, fem 2 60m 1 0/0, sim 2 120m 2 0/0",
		"acme:fem=none acme=User host": "cad 5 120m 2 0/0, fem 2 120m 2 0/0, sim 2 60m 1 0/0",
	} {
		s := newSite(t, march)
		s.importLogs(Options{Sharing: sharing(strings.Fields(rules)...), Prefix: "eu_"}, log)
		s.wantSums("", "eu_"+strings.ReplaceAll(want, ", ", ", eu_"))
	}
}

func TestInvalidSharingRulesAreRefused(t *testing.T) {
	for _, rules := range [][]string{{""}, {"acme"}, {"=user"}, {":cad=user"}, {"acme:=user"}, {"acme=display"}, {"acme=user", "acme=host"}} {
		if _, err := ParseSharing(rules); err == nil {
			t.Errorf("%q was accepted", rules)
		}
	}
}

func TestImportSummaryReportsMissingAndUnusedSharingRules(t *testing.T) {
	s := newSite(t, march)
	log := oneHourLog("acme cad ann@a", "acme cad ann@a", "acme cad ann@a", "acme cad ann@a", "acme cad ann@a", "beta sim ann@a", "beta sim ann@a")
	summary := s.importLogs(Options{DryRun: true, Sharing: sharing("acme:cda=user", "beta=user")}, log)
	s.want("&{cad ann a 5} <nil> [acme:cda]", summary.Vendors[0].Parallel, summary.Vendors[1].Parallel, summary.UnusedRules)
	s.want("<nil>", s.importLogs(Options{DryRun: true, Sharing: sharing("none")}, log).Vendors[0].Parallel)
}

func TestSeatsAreNotSharedBetweenServersOrTenants(t *testing.T) {
	s := newSite(t, march)
	log := oneHourLog("acme cad ann@a", "acme cad ann@a")
	for _, o := range []Options{{Server: "eu"}, {Server: "us"}, {Server: "eu", Tenant: "lab"}} {
		o.Sharing = sharing("user")
		s.importLogs(o, log)
	}
	numbers := map[uint32]int{}
	for _, r := range must(pb.NewClusterClient(s.conn).Usage(t.Context(), &pb.UsageRequest{})).Records {
		numbers[r.SharedSeat]++
		if r.SharedSeat < 1<<31 {
			t.Errorf("the shared seat number %d could collide with one that the ledger assigns", r.SharedSeat)
		}
	}
	s.want("3", len(numbers))
	s.want("cad 4 120m 2 0/0", s.sums(&pb.UsageSumsRequest{Tenant: "default"}))
}

func TestSeatSharingContinuesAcrossAResumedImport(t *testing.T) {
	first := morningTimestamp + usageLines(" 8:30:00", "OUT", "acme cad kim@c") + usageLines(" 9:00:00", "OUT", "acme cad ann@a") +
		usageLines(" 9:30:00", "IN", "acme cad kim@c") + "10:00:00 (lmgrd) x\n"
	second := "10:00:00 (lmgrd) TIMESTAMP 2/10/2025\n" + usageLines("11:00:00", "OUT", "acme cad bob@b", "acme cad lee@d", "acme cad ann@a") +
		usageLines("12:00:00", "IN", "acme cad bob@b", "acme cad lee@d", "acme cad ann@a", "acme cad ann@a")
	for _, newLeader := range []bool{false, true} {
		for _, grown := range []string{second, first + second} {
			s := newSite(t, march)
			o := Options{Sharing: sharing("user+host")}
			s.importLogs(o, first)
			if newLeader {
				follower := s.newStore(history.Retention{})
				s.fetch(follower)
				s.store.Store(follower)
			}
			s.importLogs(o, grown)
			s.wantSums("", "cad 5 360m 3 0/0")
		}
	}
}

func TestCheckoutsThatShareSeatsCountAsTheLargestOfThem(t *testing.T) {
	s := newSite(t, march)
	s.importLogs(Options{Sharing: sharing("user")}, morningTimestamp+usageLines(" 9:00:00", "OUT", "acme cad ann@a", "acme cad ann@a")+
		"10:00:00 (acme) UPGRADE: \"cad\" ann@a  (1->3 licenses)\n11:00:00 (lmgrd) x\n")
	s.wantSums("", "cad 3 240m 3 0/0")
}

func TestSeatSharingIsDetectedFromAVerboseLog(t *testing.T) {
	line := func(feature, flag string) string {
		return ` 9:00:00 (acme) OUT: "` + feature + `" ann@a ^^^ 1.0 ann 10.0.0.1 29865 0x12CE 1 4 NULL 11 19 2025-02-10 09:00:00 ` + flag + " ^^^\n"
	}
	log := morningTimestamp + line("cad", "0") + line("cad", "1") + line("fem", "0") + line("fem", "0") + "10:00:00 (lmgrd) x\n"
	s := newSite(t, march)
	s.importLogs(Options{}, log)
	s.wantSums("", "cad 2 60m 1 0/0, fem 2 120m 2 0/0")
	s.importLogs(Options{Replace: true, Sharing: sharing("none")}, log)
	s.wantSums("", "cad 2 120m 2 0/0, fem 2 120m 2 0/0")
}

func TestTailedLogCanBeReimportedWithNewSeatSharingRules(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFollowed(t)
		out := `OUT: "cad" ann@ws`
		s.log("TIMESTAMP 1/1/2000", out, out, out, out)
		peak := func() uint32 {
			return uint32(must(s.reports.UsageSums(t.Context(), &pb.UsageSumsRequest{})).Sums[0].Peak)
		}
		stop := s.start()
		s.pass(time.Minute)
		recorded := s.View().Ledger.LogImports()[0].To
		s.pass(5 * time.Minute)
		stop()
		s.wantLogged(1, "set mirror.debug_log_sharing")
		s.want("4", peak())
		// The end time that the replicated state records for the import must not have changed while the log was tailed.
		s.want(fmt.Sprint(recorded), s.View().Ledger.LogImports()[0].To)

		s.sharing = sharing("user")
		defer s.start()()
		s.pass(time.Minute)
		s.remove("", s.imports("")[0].Id)
		s.pass(2 * time.Minute)
		s.want("1", peak())
	})
}

// The renewal report takes a checkout without a seat number for one that has no sharing rule.
func TestRuleNoneGivesEachCheckoutItsOwnSeatNumber(t *testing.T) {
	s := newSite(t, march)
	s.importLogs(Options{Sharing: sharing("acme:cad=none")}, oneHourLog("acme cad ann@a", "acme cad ann@a", "acme fem ann@a", "acme fem ann@a"))
	numbers := map[uint32]int{}
	for _, r := range must(pb.NewClusterClient(s.conn).Usage(t.Context(), &pb.UsageRequest{})).Records {
		numbers[r.SharedSeat]++
	}
	s.want("3 2", len(numbers), numbers[0])
}
