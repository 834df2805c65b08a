package debuglog

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

var march = utc("2025-03-01 12:00:00")

// mondayLog, tuesdayLog and lastLog are three consecutive log files. The user "old" checked out a seat before the first file
// begins, and ann holds her seat throughout the second file. threeFileSums is the usage of each user across all three.
const (
	mondayLog = `20:00:00 (acme) OUT: "cad" ann@ws1
21:00:00 (acme) IN: "cad" old@ws0
22:00:00 (lmgrd) TIMESTAMP 2/10/2025
23:00:00 (acme) OUT: "cad" bob@ws2  (2 licenses) 
`
	tuesdayLog = `23:00:00 (acme) DENIED: "cad" eve@ws5  (Licensed number of users already reached. (-4,342))
23:01:00 (acme) DENIED: "cad" eve@ws5  (Licensed number of users already reached. (-4,342))
 1:00:00 (acme) IN: "cad" bob@ws2  (2 licenses) 
 4:00:00 (lmgrd) TIMESTAMP 2/11/2025
`
	lastLog = ` 6:00:00 (acme) IN: "cad" ann@ws1  (INACTIVE)
10:00:00 (lmgrd) TIMESTAMP 2/11/2025
`
	threeFileSums = "ann 1 600m 1 0/0, bob 1 240m 2 0/0, eve 0 0m 0 1/2, old 0 60m 1 0/0"
)

func TestUsageIsTheSameRegardlessOfImportOrderAndOverlap(t *testing.T) {
	utf16 := must(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(strings.ReplaceAll(tuesdayLog, "\n", "\r\n")))
	for name, imports := range map[string][][]string{
		"one file":             {{mondayLog + tuesdayLog + lastLog}},
		"in any order":         {{lastLog, mondayLog, tuesdayLog}},
		"twice":                {{mondayLog, tuesdayLog, lastLog}, {tuesdayLog, lastLog, mondayLog}},
		"overlapping":          {{mondayLog + tuesdayLog, tuesdayLog + lastLog, mondayLog, mondayLog}},
		"one after the other":  {{mondayLog}, {tuesdayLog}, {lastLog}},
		"growing":              {{mondayLog}, {mondayLog + tuesdayLog}, {mondayLog + tuesdayLog + lastLog}},
		"overlapping imports":  {{mondayLog + tuesdayLog}, {tuesdayLog + lastLog}},
		"older file afterward": {{lastLog}, {tuesdayLog, mondayLog}},
		"saved on Windows":     {{"\ufeff" + mondayLog, utf16, strings.Repeat("\x00", 3*maxLine) + lastLog, ""}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, march)
			for _, logs := range imports {
				s.importLogs(Options{}, logs...)
				s.maintain()
			}
			s.wantSums("user", threeFileSums)
			s.wantSums("", "cad 2 900m 3 1/2")
		})
	}
}

const restartsLog = ` 8:00:00 (lmgrd) FlexNet Licensing (v11.19.0.0 build 1 x64_lsb) started on lic1 (linux) (2/10/2025)
 8:10:00 (acme) IN: "cad" ghost@ws0
 9:00:00 (acme) OUT: "cad" ann@ws1
 9:00:00 (other) OUT: "sim" bob@ws2
 9:30:00 (acme) Rereading license file...
 9:30:00 (acme) Server started on lic1 for: cad
10:00:00 (lmgrd) acme exited with status 0 (signal 9)
10:00:00 (lmgrd) REStarted acme (internet tcp_port 40001 pid 7)
10:30:00 (acme) OUT: "cad" ann@ws1
11:00:00 (lmgrd) TIMESTAMP 2/10/2025
 7:00:00 (lmgrd) -----------------------------------------------
 7:00:00 (lmgrd) FlexNet Licensing (v11.19.0.0 build 1 x64_lsb) started on lic1 (linux) (2/13/2025)
what is this
 8:00:00 (acme) OUT: "cad" kim@ws3
 8:20:00 (lmgrd) TIMESTAMP 2/13/2025
`

func TestLicenseServerRestartEndsOpenCheckouts(t *testing.T) {
	s := newSite(t, march)
	summary := s.importLogs(Options{}, restartsLog)
	// The license server's second restart follows a crash, so the open checkouts end at the last line that the server logged
	// before the crash.
	s.want("ann 10T09:00-10T10:00 missed_heartbeat, ann 10T10:30-10T11:00 missed_heartbeat, bob 10T09:00-10T11:00 missed_heartbeat",
		strings.Join(sorted(strings.Split(s.leases(), ", ")), ", "))
	s.wantSums("user", "ann 2 90m 1 0/0, kim 1 20m 1 0/0, bob 1 120m 1 0/0")
	acme, x := summary.Vendors[0], summary.Examples[0]
	s.want("3 2 1 1 0 1 13 what is this", acme.Checkouts, acme.Interrupted, acme.Open, acme.UnmatchedIn, acme.Earlier, summary.NotUnderstood, x.Line, x.Text)
}

func sorted(list []string) []string { slices.Sort(list); return list }

func TestLoggedServerRestartEndsCheckoutsThatAnEarlierLogImportLeftOpen(t *testing.T) {
	before, _, _ := strings.Cut(restartsLog, " 7:00:00 (lmgrd) ---")
	const after = "12:00:00 (lmgrd) FlexNet Licensing (v11) started on lic1 (linux) (2/10/2025)\n13:00:00 (acme) OUT: \"cad\" kim@ws3\n13:20:00 (lmgrd) x\n"
	for _, second := range []string{before + after, after} {
		s := newSite(t, march)
		s.importLogs(Options{}, before+"11:10:00 (lmgrd) x\n")
		s.importLogs(Options{}, strings.Replace(second, "12:00:00", "11:10:00 (lmgrd) x\n12:00:00", 1))
		s.want("ann 2 100m 1 0/0, kim 1 20m 1 0/0", s.sums(&pb.UsageSumsRequest{By: "user", Vendor: "acme"}))
	}
}

const queueLog = ` 8:00:00 (lmgrd) TIMESTAMP 2/10/2025
 8:00:00 (acme) OUT: "cad" ann@ws1  (2 licenses)
 8:00:00 (acme) OUT: "cad" ann@ws1  (2 licenses)
 8:10:00 (acme) QUEUED: "cad" dan@ws4
 8:15:00 (acme) QUEUED: "cad" lee@ws6
 8:20:00 (acme) DEQUEUED: "cad" lee@ws6
 8:25:00 (acme) UNSUPPORTED: "probe" (PORT_AT_HOST_PLUS   ) eve@ws5  (License server system does not support this feature. (-18,327))
 8:30:00 (acme) IN: "cad" ann@ws1  (3 licenses)
 8:30:00 (acme) DEQUEUED: "cad" dan@ws4
 8:30:00 (acme) OUT: "cad" dan@ws4
 9:00:00 (acme) IN: "cad" ann@ws1
 9:00:00 (acme) IN: "cad" dan@ws4
`

func TestImportCountsQueuedRequestsAndPartialCheckins(t *testing.T) {
	s := newSite(t, march)
	s.want("2", s.importLogs(Options{}, queueLog).Vendors[0].Waits)
	s.wantSums("", "cad 4 180m 4 0/0")
	// The renewal report must show a peak of four seats in use and two queued requests. The total number of seats is unknown,
	// because the cluster has no pool for the feature.
	pools := must(s.reports.Renewal(t.Context(), &pb.RenewalRequest{})).Pools
	s.want("1 cad true true 4 2", len(pools), pools[0].Feature, pools[0].SeatsUnknown, pools[0].ExpiryUnknown, pools[0].Peak, pools[0].Waits)
	var plan *pb.PlanResponse
	for !plan.GetDone() {
		plan = must(s.reports.Plan(t.Context(), &pb.PlanRequest{Feature: "cad"}))
	}
	s.want("6", plan.Recommended)
}

func gapsOf(c *pb.Coverage) string {
	var list []string
	for _, g := range c.Gaps {
		list = append(list, g.Reason+" "+g.From[5:16]+" "+g.To[5:16])
	}
	for _, g := range c.ExternalGaps {
		list = append(list, map[bool]string{true: "stale ", false: "polled "}[g.Stale]+g.Server+" "+g.From[5:16]+" "+g.To[5:16])
	}
	return strings.Join(list, ", ")
}

func TestMissingLogFileIsReportedAsACoverageGap(t *testing.T) {
	s := newSite(t, march)
	s.importLogs(Options{}, mondayLog, lastLog)
	s.wantSums("user", "ann 1 180m 1 0/0, bob 1 0m 2 0/0, old 0 60m 1 0/0")
	r := must(s.reports.UsageSums(t.Context(), &pb.UsageSumsRequest{From: "2025-02-01T00:00:00Z"}))
	s.want("not_started 02-01T00:00 02-10T20:00, not_logged 02-10T23:00 02-11T06:00, not_logged 02-11T10:00 03-01T12:00 false", gapsOf(r.Coverage), r.Truncated)
	other := must(s.reports.UsageSums(t.Context(), &pb.UsageSumsRequest{Tenant: "other", From: "2025-02-01T00:00:00Z"}))
	s.want("not_started 02-01T00:00 03-01T12:00 0", gapsOf(other.Coverage), len(other.Sums))
	s.importLogs(Options{Replace: true}, mondayLog, tuesdayLog, lastLog)
	s.wantSums("user", threeFileSums)
	s.want("old 10T19:59-10T21:00 normal, bob 10T23:00-11T01:00 normal, ann 10T20:00-11T06:00 timeout", s.leases())
}

func TestLicenseServerDowntimeIsReportedAsACoverageGap(t *testing.T) {
	s := newSite(t, march)
	run := func(day int) string {
		return fmt.Sprintf(" 8:00:00 (lmgrd) FlexNet Licensing (v11) started on lic (linux) (2/%d/2025)\n", day) +
			" 9:00:00 (acme) OUT: \"cad\" ann@ws1\n10:00:00 (acme) IN: \"cad\" ann@ws1\n"
	}
	s.importLogs(Options{}, run(3)+run(20))
	s.wantSums("user", "ann 2 120m 1 0/0")
	r := must(s.reports.UsageSums(t.Context(), &pb.UsageSumsRequest{From: "2025-02-04T00:00:00Z", To: "2025-02-20T09:00:00Z"}))
	s.want("not_logged 02-04T00:00 02-20T08:00", gapsOf(r.Coverage))
}

func TestImportedUsageIsAttributedToTheGroupsDefinedInThePolicy(t *testing.T) {
	s := newSite(t, march)
	s.Apply(lease.ApplyPolicy{Expected: lease.AnyVersion, Policy: lease.Policy{Tenant: lease.DefaultTenant, Groups: []lease.PolicyGroup{{Name: "design", Members: []string{"ann", "bob"}}}}})
	s.importLogs(Options{Prefix: "eu_"}, mondayLog+tuesdayLog+lastLog)
	s.wantSums("group", "eu_cad 0 60m 1 1/2, design 2 840m 3 0/0")
}

func TestDebugLogWithoutADateIsDatedByItsModificationTime(t *testing.T) {
	s := newSite(t, march)
	path := s.write("log", "23:00:00 (acme) OUT: \"cad\" ann@ws1\n 1:00:00 (acme) IN: \"cad\" ann@ws1\n")
	for _, modified := range []string{"2025-02-11 09:00:00", "2025-02-11 01:00:01"} {
		s.check(os.Chtimes(path, utc(modified), utc(modified)))
		if _, err := s.tryImport(Options{}, path); errors.Is(err, errNoDate) != strings.Contains(modified, "09:") {
			t.Errorf("%s: %v", modified, err)
		} else if err != nil && !strings.HasSuffix(err.Error(), "leave the file out, or set its modification time to the date and time of its last line") {
			t.Errorf("the error does not say what to do: %v", err)
		}
	}
	s.want("ann 10T23:00-11T01:00 normal", s.leases())
}

func TestUnusableLogsAreRefusedBeforeAnythingIsImported(t *testing.T) {
	s := newSite(t, utc("2025-02-10 07:00:00"))
	s.Pass(3 * time.Hour)
	own := "8:00:00 (lmgrd) TIMESTAMP 2/10/2025\n8:05:10 (acme) OUT: \"cad\" ann@ws1\n8:40:00 (acme) IN: \"cad\" ann@ws1\n"
	host := func(name string) string {
		return " 8:00:00 (lmgrd) FlexNet Licensing (v11) started on " + name + " (linux) (2/10/2025)\n" + own
	}
	for want, logs := range map[string][]string{
		"own debug log":          {own},
		"ends in the future":     {mondayLog},
		"not a FlexNet debug":    {host("lic1"), "SERVER lic1 ANY\n"},
		"each host's files":      {host("lic1"), host("lic2")},
		"remove NOLOG IN":        {host("lic1") + strings.Repeat(" 9:00:00 (x) OUT: \"cad\" ann@ws1\n", manyLines)},
		"cannot import " + s.dir: {host("lic1"), "\x1f\x8b\x08\x00\x00"},
	} {
		paths := []string{s.write("a", logs[0]), s.write("b", logs[len(logs)-1])}
		if _, err := s.tryImport(Options{}, paths...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	s.wantSums("", "")
	s.importLogs(Options{Server: "lic1"}, own)
	s.wantSums("", "cad 1 35m 1 0/0")
}

func TestRetentionAppliesToImportedRecords(t *testing.T) {
	s := newSite(t, utc("2025-02-14 12:00:00"), history.Retention{RecordDays: 3})
	s.want("5", s.importLogs(Options{}, mondayLog+tuesdayLog+lastLog).Vendors[0].TooOld)
	const kept = "ann 0 360m 1 0/0, bob 0 120m 2 0/0"
	s.wantSums("user", kept)
	s.Pass(48 * time.Hour)
	s.wantSums("user", kept)
	s.want("", s.leases())
	// A new node that copies the usage history must report the same usage, although some days have only summaries left.
	replacement := s.newStore(history.Retention{RecordDays: 3})
	s.fetch(replacement)
	s.store.Store(replacement)
	s.wantSums("user", kept)
	req := &pb.ConcurrencyRequest{From: "2025-02-11T00:00:00Z", To: "2025-02-11T12:00:00Z", StepMs: 12 * 3600_000}
	s.want("0.80", fmt.Sprintf("%.2f", must(s.reports.Concurrency(t.Context(), req)).Points[0].Mean))
	list := must(s.reports.Denials(t.Context(), &pb.DenialsRequest{From: req.From, To: "2025-02-11T10:00:00Z"}))
	s.want("expired 02-11T00:00 02-11T10:00", gapsOf(list.Coverage))
}

func TestImportedRecordsAreTheSameOnAllNodesAndInBackups(t *testing.T) {
	s := newSite(t, march)
	leader, follower := s.store.Load(), s.newStore(history.Retention{})
	// The follower node fetches the new records after each import, so it receives a day's records in several parts.
	for _, log := range []string{mondayLog, tuesdayLog, lastLog} {
		s.importLogs(Options{}, log)
		s.maintain()
		s.fetch(follower)
	}
	s.importLogs(Options{Replace: true}, tuesdayLog, lastLog, mondayLog)
	want := s.leases()
	s.fetch(follower)
	replacement, restored := s.newStore(history.Retention{}), s.newStore(history.Retention{})
	s.fetch(replacement)
	for range 2 {
		in := restored.NewImport()
		s.backUp(func(c *history.Chunk) error { return in.Add(t.Context(), c) })
	}
	for _, store := range []*history.Store{leader, follower, replacement, restored} {
		s.store.Store(store)
		s.wantSums("user", threeFileSums)
		s.want(want, s.leases())
	}
}

func TestAnImportContinuesAfterTheLeaderHasChanged(t *testing.T) {
	s := newSite(t, march)
	follower := s.newStore(history.Retention{})
	s.importLogs(Options{}, mondayLog)
	s.fetch(follower)
	s.importLogs(Options{}, tuesdayLog) // this import never reaches the follower node
	old := s.store.Swap(follower)
	s.importLogs(Options{}, tuesdayLog, lastLog)
	s.wantSums("user", threeFileSums)
	s.fetch(old)
	s.store.Store(old)
	s.fetch(follower)
	s.wantSums("user", threeFileSums)
	s.store.Store(follower)
	s.wantSums("user", threeFileSums)
}

func TestDenialStopsCountingAsUnmetDemandIfALaterLogShowsTheUserGotASeat(t *testing.T) {
	s := newSite(t, march)
	const denial = "23:00:00 (lmgrd) TIMESTAMP 2/10/2025\n23:50:00 (acme) DENIED: \"cad\" eve@ws5  (No seats. (-4,342))\n 0:05:00 (lmgrd) x\n"
	s.importLogs(Options{}, denial)
	s.wantSums("", "cad 0 0m 0 1/1")
	s.importLogs(Options{}, denial+" 0:10:00 (acme) OUT: \"cad\" eve@ws5\n 0:20:00 (acme) IN: \"cad\" eve@ws5\n")
	s.wantSums("", "cad 1 10m 1 0/1")
}

func TestSizeLimitOfTheDenialHistoryAppliesToImportedRecords(t *testing.T) {
	s := newSite(t, march, history.Retention{DenialsMiB: 1})
	var log strings.Builder
	const days, perDay = 4, 700
	for d := range days {
		fmt.Fprintf(&log, " 8:00:00 (lmgrd) TIMESTAMP 2/%d/2025\n", 10+d)
		for i := range perDay {
			fmt.Fprintf(&log, " 9:00:00 (acme) DENIED: \"cad\" %0100d@ws%d  (No seats. (-4,342))\n", i, d)
		}
	}
	for range 2 {
		s.importLogs(Options{}, log.String())
		s.wantSums("", "cad 0 0m 0 2800/2800")
		r := must(s.reports.Denials(t.Context(), &pb.DenialsRequest{From: "2025-02-10T08:00:00Z", Totals: true}))
		if kept := r.Totals.Denials; kept == 0 || kept == days*perDay || r.Coverage.Gaps[0].Reason != "expired" {
			t.Errorf("%d denials are kept, and the gaps are %s", kept, gapsOf(r.Coverage))
		}
	}
}
