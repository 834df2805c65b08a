package debuglog

import (
	"database/sql"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// mirror simulates a mirror process that polls third-party servers, each with three seats of the feature cad.
type mirror struct{ s *site }

func (s *site) startMirror(staleAfter time.Duration) *mirror {
	s.Apply(lease.ClaimMirror{Tenant: lease.DefaultTenant, Name: "m", Process: "p", StaleAfter: staleAfter, HasReport: true})
	return &mirror{s}
}

func pool(server string, ended []uint64, begun ...string) lease.ExternalChange {
	c := lease.ExternalChange{ExternalKey: lease.ExternalKey{Server: server, Vendor: "acme", Feature: "cad"}, ExternalFacts: lease.ExternalFacts{Total: 3}, Ended: ended}
	for _, user := range begun {
		c.Begun = append(c.Begun, lease.ExternalCheckout{ID: uint64(user[0]), User: user, Host: "ws", Count: 1})
	}
	return c
}

func (m *mirror) poll(after time.Duration, pools ...lease.ExternalChange) {
	m.s.t.Helper()
	m.s.Pass(after)
	record := m.s.View().Ledger.Mirrors()[0]
	if r := m.s.Apply(lease.UpdateMirror{Tenant: lease.DefaultTenant, Name: "m", Claim: record.Claim, Revision: record.Revision, Pools: pools, Complete: true}); r.Refusal != nil {
		m.s.t.Fatal(r.Refusal)
	}
}

// lic1Log is the debug log of the server lic1 from 7:00 to 11:00. Polling the server misses kim's short checkout, and sees the
// other checkouts up to a minute earlier or later than the log does.
const lic1Log = ` 7:00:00 (lmgrd) FlexNet Licensing (v11) started on LIC1.example.com (linux) (2/10/2025)
 7:00:00 (acme) OUT: "cad" old@ws  (3 licenses)
 7:30:00 (acme) IN: "cad" old@ws  (3 licenses)
 8:59:00 (acme) OUT: "cad" ann@ws
 9:01:00 (acme) OUT: "cad" job@ws
 9:10:00 (acme) OUT: "cad" kim@ws
 9:11:00 (acme) DENIED: "cad" eve@ws  (Licensed number of users already reached. (-4,342))
 9:12:00 (acme) IN: "cad" kim@ws
 9:59:00 (acme) IN: "cad" job@ws
11:00:00 (lmgrd) TIMESTAMP 2/10/2025
`

// mirroredSite returns a test node that has polled the third-party license server lic1 and the given servers from 8:00 until
// 12:00, when ann checked in.
func mirroredSite(t *testing.T, servers ...string) *site {
	s := newSite(t, utc("2025-02-10 08:00:00"))
	m := s.startMirror(3 * time.Hour)
	m.poll(0, pool("27000@lic1", nil))
	for _, name := range servers {
		defer m.poll(0, pool(name, []uint64{'b'}))
	}
	m.poll(time.Hour, pool("27000@lic1", nil, "ann"))
	job := s.Checkout("cad", 1, lease.Principal{User: "job", Host: "ws", Project: "x"})
	if r := s.Apply(job); r.Refusal != nil {
		t.Fatal(r.Refusal)
	}
	for _, name := range servers {
		m.poll(0, pool(name, nil, "bob"))
	}
	s.ApplyAfter(time.Hour, simulated.CheckIn(job))
	m.poll(0)
	m.poll(2*time.Hour, pool("27000@lic1", []uint64{'a'}))
	return s
}

func TestCheckoutCountsOnceIfSeenInBothTheDebugLogAndLicenseServerPolls(t *testing.T) {
	s := mirroredSite(t)
	s.wantSums("user", "ann 1 180m 1 0/0, job 1 60m 1 0/0")
	s.want("27000@lic1", s.importLogs(Options{}, lic1Log).Vendors[0].Server)
	const want = "ann 1 181m 1 0/0, eve 0 0m 0 1/1, job 1 58m 1 0/0, kim 1 2m 1 0/0, old 1 90m 3 0/0"
	const leases = "old 10T07:00-10T07:30 normal, kim 10T09:10-10T09:12 normal, job 10T09:01-10T09:59 normal, ann 10T09:00-10T12:00 normal"
	for range 2 {
		s.wantSums("user", want)
		s.wantSums("", "cad 4 331m 3 1/1")
		s.want(leases, s.leases())
		s.Pass(24 * time.Hour)
	}

	path := filepath.Join(s.dir, "copy.db")
	db := must(history.NewCopy(path))
	s.backUp(db.Add)
	must(db.Finish(t.Context(), 0))
	s.check(db.Close())
	copied := must(sql.Open("sqlite", path))
	defer copied.Close()
	var row string
	s.check(copied.QueryRow(`SELECT (SELECT group_concat(user) FROM ended_leases) || ' ' || (SELECT sum(true_denial) FROM denied_attempts) || ' ' ||
		(SELECT round(60 * sum(seat_hours)) FROM daily_usage WHERE grouped_by = 'user') || ' ' || (SELECT min(started) FROM external_gaps)`).Scan(&row))
	s.want("old,kim,job,ann 1 331.0 2025-02-10T11:00:00Z", row)
}

func TestMirroringALicenseServerDoesNotDuplicateItsAlreadyImportedLog(t *testing.T) {
	for _, server := range []string{"", "LIC1.example.com"} {
		s := newSite(t, utc("2025-02-10 12:00:00"))
		s.importLogs(Options{Server: server}, lic1Log)
		s.startMirror(time.Hour).poll(0, pool("27000@lic0,27000@lic1,27000@lic2", nil))
		s.importLogs(Options{Mirror: "m"}, lic1Log)
		s.wantSums("", "cad 4 271m 3 1/1")
	}
}

func TestRenewalReportMergesPolledAndLoggedUsageIntoOneRow(t *testing.T) {
	unnamed, old, recent := pool("27000@lic1", nil), pool("27000@lic1", nil), pool("27000@lic1", nil)
	unnamed.Vendor, old.Version, old.Total, recent.Version, recent.Total = lease.UnknownVendor, "1.0", 1, "2.0", 2
	for _, pools := range [][]lease.ExternalChange{{unnamed}, {old, recent}} {
		s := newSite(t, utc("2025-02-11 12:00:00"))
		s.startMirror(time.Hour).poll(0, pools...)
		s.Apply(lease.SetPrices{Tenant: lease.DefaultTenant, Changes: []lease.PriceChange{{PriceKey: lease.PriceKey{Vendor: "acme", Feature: "cad"}, Cents: 28 * 1200}}})
		s.importLogs(Options{}, lic1Log)
		s.want("02-10T07:00 acme cad seats=3 peak=3 full=0.53 denials=1 lower=false", s.renewal(""))
		// Expect one cost row of 3.63, for three seats at 1.00 per day over 29 hours.
		costs := must(s.reports.Renewal(t.Context(), &pb.RenewalRequest{CostBy: "project"})).Costs
		s.want("1 3.63", len(costs), costs[0].Cost)
	}
}

func TestImportingTheLogOfOneLicenseServerKeepsTheUsageOfOtherServers(t *testing.T) {
	s := mirroredSite(t, "27000@lic2")
	_, withoutHost, _ := strings.Cut(lic1Log, "\n")
	if _, err := s.tryImport(Options{}, s.write("log", withoutHost)); err == nil || !strings.Contains(err.Error(), "27000@lic1, 27000@lic2") {
		t.Errorf("a log of an unknown server: %v", err)
	}
	s.importLogs(Options{}, lic1Log)
	s.want("0", s.importLogs(Options{Server: "lic1"}, withoutHost).Vendors[0].Checkouts)
	s.wantSums("user", "ann 1 181m 1 0/0, bob 1 180m 1 0/0, eve 0 0m 0 1/1, job 1 58m 1 0/0, kim 1 2m 1 0/0, old 1 90m 3 0/0")
	r := must(s.reports.Denials(t.Context(), &pb.DenialsRequest{Feature: "cad"}))
	s.want("polled 27000@lic2 02-10T09:00 02-10T12:00, polled 27000@lic1 02-10T11:00 02-10T12:00", gapsOf(r.Coverage))
}

func (s *site) renewal(to string) string {
	r := must(s.reports.Renewal(s.t.Context(), &pb.RenewalRequest{To: to}))
	var rows []string
	for _, p := range r.Pools {
		rows = append(rows, fmt.Sprintf("%s %s seats=%d peak=%d full=%.2f denials=%d lower=%v", p.Vendor, p.Feature, p.Seats, p.Peak, p.GetHoursAtCapacity(), p.Denials, p.LowerBound))
	}
	return r.From[5:16] + " " + strings.Join(rows, ", ")
}

func (s *site) plan(to string) (plan *pb.PlanResponse) {
	for !plan.GetDone() {
		plan = must(s.reports.Plan(s.t.Context(), &pb.PlanRequest{Feature: "cad", To: to}))
	}
	return plan
}

func TestReportsFlagUsageAsIncompleteUntilTheLicenseServerLogIsImported(t *testing.T) {
	s := mirroredSite(t)
	const logged = "2025-02-10T11:00:00Z"
	s.want("02-10T08:00 acme cad seats=3 peak=2 full=0.00 denials=0 lower=true", s.renewal(logged))
	s.want("true true", s.plan(logged).LowerBound, strings.Contains(fmt.Sprint(s.plan(logged).Notes), "lower bound"))
	s.want("", gapsOf(must(s.reports.Denials(t.Context(), &pb.DenialsRequest{Feature: "native"})).Coverage))
	s.want("", gapsOf(must(s.reports.Denials(t.Context(), &pb.DenialsRequest{Tenant: "other"})).Coverage))

	s.importLogs(Options{}, strings.ReplaceAll(lic1Log, "2/10", "2/9"), lic1Log)
	s.want("02-09T07:00 acme cad seats=3 peak=3 full=0.53 denials=1 lower=false", s.renewal("2025-02-10T00:00:00Z"))
	s.want("02-09T07:00 acme cad seats=3 peak=3 full=1.07 denials=2 lower=false", s.renewal(logged))
	s.want("false 2", s.plan(logged).LowerBound, s.plan(logged).TrueDenials)
	s.want("true", s.plan("").LowerBound)
}

func TestUsageIsUnknownWhileDataPolledFromAThirdPartyServerIsStale(t *testing.T) {
	s := newSite(t, utc("2025-02-10 08:00:00"), history.Retention{RecordDays: 2})
	m := s.startMirror(10 * time.Minute)
	m.poll(0, pool("27000@lic1", nil, "ann"))
	s.Pass(10 * time.Minute)
	m.poll(110 * time.Minute)
	m.poll(5*time.Minute, pool("27000@lic1", []uint64{'a'}))
	if r := s.ApplyAfter(time.Minute, lease.RemoveMirror{Tenant: lease.DefaultTenant, Name: "m"}); r.Refusal != nil {
		t.Fatal(r.Refusal)
	}
	for range 3 { // query the raw records, then the daily summary, and then again after the records have expired
		s.wantSums("", "cad 1 15m 1 0/0")
		r := must(s.reports.Concurrency(t.Context(), &pb.ConcurrencyRequest{From: "2025-02-10T08:00:00Z", To: "2025-02-10T11:00:00Z", StepMs: 3600_000}))
		s.want("polled 27000@lic1 02-10T08:00 02-10T08:10, stale 27000@lic1 02-10T08:10 02-10T10:00, polled 27000@lic1 02-10T10:00 02-10T10:06", gapsOf(r.Coverage))
		if s.leases() != "" {
			s.want("false true false", r.Points[0].NoData, r.Points[1].NoData, r.Points[2].NoData)
		}
		s.Pass(48 * time.Hour)
	}
}

func TestImportedUsageCountsEvenForPeriodsWhenTheClusterWasDown(t *testing.T) {
	s := newSite(t, utc("2025-02-10 06:00:00"))
	s.Install(lease.License{ID: "l", Vendor: "own", Tenant: lease.DefaultTenant, Entitlements: []lease.Entitlement{
		{Feature: "native", Version: "1", Serial: "1", Count: 1, Share: lease.DefaultShareRule, Profile: lease.Profile{Lifespan: lease.MaxTTL}}}})
	c := s.Checkout("native", 1, lease.Principal{User: "ann", Host: "ws"})
	s.Apply(c)
	s.Pass(2 * time.Hour)
	s.Outage(4 * time.Hour)
	s.ApplyAfter(time.Hour, simulated.CheckIn(c))
	s.Pass(24 * time.Hour)
	s.importLogs(Options{}, lic1Log)
	s.wantSums("", "cad 4 271m 3 1/1, native 1 180m 1 0/0")
}
