package history_test

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// bookingNode is the usage history store of a simulated cluster in which seats are booked (set aside) for jobs.
type bookingNode struct{ *node }

func newBookingNode(t *testing.T, start time.Time) bookingNode {
	site := simulated.NewSite("c", start)
	f := bookingNode{open(t, site, history.Config{})}
	installLicense(site)
	return f
}

func (f bookingNode) apply(cmd lease.Command) lease.Reply {
	f.t.Helper()
	reply := f.site.Apply(cmd)
	if reply.Refusal != nil && reply.Refusal.Reason != lease.InQueue {
		f.t.Fatal(reply.Refusal)
	}
	return reply
}

func booking(id, feature string, seats int) lease.HoldBooking {
	return lease.HoldBooking{MakeBooking: lease.MakeBooking{ID: id, Items: []lease.Item{{Feature: feature, Count: seats}}, For: 5 * day,
		Job: lease.Job{Identity: lease.Principal{User: "ann", Project: "bridge"}}}}
}

func shrink(id, feature string, seats int) lease.HoldBooking {
	c := booking(id, feature, seats)
	c.Shrink = true
	return c
}

// run checks out seats from those that are set aside for the job, as one of the job's programs would. It returns the command that
// checks the seats in.
func (f bookingNode) run(job, feature string, seats int) lease.Command {
	f.t.Helper()
	c := f.site.Checkout(feature, seats, lease.Principal{User: "ann", Host: "node1", Project: "bridge"})
	c.Booking = job
	f.apply(c)
	return simulated.CheckIn(c)
}

// wantTotals checks the usage totals, grouped by an attribute such as user or project. Each total in want has the form "key
// checkouts peak seat-hours".
func (n *node) wantTotals(by hv1.Part, want string) {
	n.t.Helper()
	totals := must(n.read(by)).totals
	var got []string
	for _, key := range slices.Sorted(maps.Keys(totals)) {
		x := totals[key]
		got = append(got, fmt.Sprintf("%s %d %d %.0f", strings.TrimSpace(key), x.Checkouts, x.Peak, float64(x.Charged)/float64(time.Hour.Milliseconds())))
	}
	if text := strings.Join(got, ", "); text != want {
		n.t.Errorf("the totals are %q, want %q", text, want)
	}
}

// requests returns the records of the ended and the live leases, and the records of waits in the queue.
func (n *node) requests() (leases []*hv1.Lease, waits []*hv1.Denial) {
	n.t.Helper()
	add := func(l *hv1.Lease) bool { leases = append(leases, l); return true }
	err := n.Read(n.t.Context(), func(r *history.Reader) error {
		return cmp.Or(r.Leases(history.Listing{OldestFirst: true}, add), r.LiveLeases(history.Filter{}, add),
			r.Attempts(history.Listing{}, func(d *hv1.Denial) bool { waits = append(waits, d); return true }))
	})
	if err != nil {
		n.t.Fatal(err)
	}
	return leases, waits
}

// wantRequests checks the number of seats and the duration in hours of each lease record.
func (n *node) wantRequests(want string) {
	n.t.Helper()
	leases, _ := n.requests()
	var got []string
	for _, l := range leases {
		got = append(got, fmt.Sprintf("%d %s for %v", l.Count, l.Pool.Feature, (time.Duration(l.Date-l.Start)*time.Millisecond).Hours()))
	}
	slices.Sort(got)
	if text := strings.Join(got, ", "); text != want {
		n.t.Errorf("the requests are %q, want %q", text, want)
	}
}

func TestBookingKeepsOneUsageRecordWhenItShrinksOrSpansMidnight(t *testing.T) {
	f := newBookingNode(t, monday.Add(22*time.Hour))
	f.apply(booking("job", "cad", 4))
	f.site.Pass(time.Hour)
	end := f.run("job", "cad", 2)
	f.site.ApplyAfter(2*time.Hour, shrink("job", "cad", 3)) // the first log entry after midnight
	f.site.Pass(time.Hour)
	f.wantTotals(hv1.Part_PART_PROJECT, "cad bridge 1 4 15")
	f.wantRequests("4 cad for 4")

	f.apply(end)
	f.site.Pass(day)
	f.apply(lease.CancelBooking{ID: "job"})
	f.site.Pass(2 * day)
	f.maintain()
	peer := open(t, f.site, history.Config{})
	peer.fetch(f.node)
	for _, n := range []*node{f.node, peer} {
		n.wantTotals(hv1.Part_PART_PROJECT, "cad bridge 1 4 87")
		n.wantRequests("4 cad for 28")
	}
}

func TestUsageOfAQueuedBookingStartsWhenItsSeatsAreGranted(t *testing.T) {
	f := newBookingNode(t, monday)
	f.apply(booking("first", "cad", 10))
	second := booking("second", "cad", 3)
	second.Wait = 3 * time.Minute
	f.apply(second)
	f.site.ApplyAfter(time.Minute, lease.CancelBooking{ID: "first"})
	f.site.Pass(time.Minute)
	leases, waits := f.requests()
	if len(leases) != 2 || len(waits) != 1 {
		t.Fatalf("the history has the leases %v and the waits %v", leases, waits)
	}
	l, w := leases[1], waits[0]
	sameJob := bytes.Equal(l.Session, w.Session) && !bytes.Equal(l.Session, leases[0].Session) && l.InstanceId == w.InstanceId
	if !sameJob || l.Start != w.Date || w.Date-w.Queued != 60_000 || l.Wait != 180_000 || !l.Booking {
		t.Errorf("the booking %v does not follow its wait %v", l, w)
	}
}

func TestUsageTotalsDoNotDoubleCountSeatsThatAreBookedAndCheckedOut(t *testing.T) {
	f := newBookingNode(t, monday.Add(21*time.Hour))
	f.apply(booking("job", "cad", 4))
	f.site.Pass(time.Hour)
	first := f.run("job", "cad", 3)
	second := f.run("job", "cad", 3) // this checkout exceeds the job's booking by two seats
	f.site.Pass(time.Hour)
	f.apply(lease.CancelBooking{ID: "job"})
	f.site.Pass(2 * time.Hour)
	// The totals are checked twice: while the leases are live, and after they have ended.
	for range 2 {
		f.wantTotals(hv1.Part_PART_USER, "cad ann 2 6 22")
		f.wantRequests("1 cad for 2, 2 cad for 3, 3 cad for 2, 4 cad for 2")
		f.site.Apply(first)
		f.site.Apply(second)
	}
}

func TestUsageTotalsDoNotDoubleCountBookedLicenseTokens(t *testing.T) {
	f := newBookingNode(t, monday)
	f.apply(booking("seats", "cfd", 2))
	f.apply(booking("tokens", "units", 50))
	f.site.Pass(time.Hour)
	f.run("seats", "cfd", 1)
	f.run("tokens", "cfd", 2)
	f.site.Pass(time.Hour)
	f.wantTotals(hv1.Part_PART_FEATURE, "cfd 2 4 6, units 2 90 180")
	f.apply(shrink("seats", "cfd", 1))
	f.apply(lease.CancelBooking{ID: "tokens"})
	f.site.Pass(time.Hour)
	f.wantTotals(hv1.Part_PART_FEATURE, "cfd 2 4 9, units 2 90 240")
}

func TestAnonymousBookingIsAttributedToTheProjectThatUsesItsSeats(t *testing.T) {
	f := newBookingNode(t, monday)
	anonymous := booking("job", "cad", 2)
	anonymous.Job = lease.Job{}
	f.apply(anonymous)
	f.site.Pass(time.Hour)
	f.run("job", "cad", 1)
	f.site.Pass(3 * time.Hour)
	f.wantTotals(hv1.Part_PART_PROJECT, "cad 1 2 2, cad bridge 0 2 6")
}

func TestUsageRecordEndsIfOneLogEntryShrinksAndCancelsABooking(t *testing.T) {
	ledger := lease.NewLedger()
	view := func() history.View { return history.View{Cluster: "c", Index: 3, Ledger: ledger.Freeze()} }
	n := &node{Store: history.Open(history.Config{Dir: t.TempDir(), View: view, Wall: func() time.Time { return monday }}), t: t}
	defer n.Close()
	install := lease.InstallLicense{License: lease.License{ID: "l", Vendor: "acme", Tenant: lease.DefaultTenant,
		Entitlements: []lease.Entitlement{{Feature: "cad", Version: "1", Serial: "1", Count: 10, Profile: lease.DefaultProfile}}}}
	for i, entry := range [][]lease.Command{
		{install, booking("job", "cad", 4)},
		{shrink("job", "cad", 3), shrink("job", "cad", 2)},
		{shrink("job", "cad", 1), lease.CancelBooking{ID: "job"}},
	} {
		passed := time.Duration(i) * time.Hour
		ledger.Advance(lease.Time(0).Add(passed), lease.DateOf(monday.Add(passed)))
		for _, cmd := range entry {
			if refusal := ledger.Apply(uint64(i+1), cmd).Refusal; refusal != nil {
				t.Fatal(refusal)
			}
		}
		n.Observe(history.Entry{Cluster: "c", Index: uint64(i + 1), Events: ledger.TakeEvents()}, ledger)
	}
	n.wantTotals(hv1.Part_PART_FEATURE, "cad 1 4 6")
	n.wantRequests("4 cad for 2")
}

func TestRestoreFromBackupDoesNotDoubleCountAnActiveBooking(t *testing.T) {
	f := newBookingNode(t, monday)
	f.apply(booking("job", "cad", 4))
	f.site.Pass(time.Hour)
	f.run("job", "cad", 1)
	f.site.ApplyAfter(time.Hour, shrink("job", "cad", 2))
	restored := open(t, f.site, history.Config{})
	in := restored.NewImport()
	if err := history.ExportLive(f.site.View(), func(c *history.Chunk) error { return in.Add(t.Context(), c) }); err != nil {
		t.Fatal(err)
	}
	restored.fetch(f.node)
	f.site.ApplyAfter(time.Hour, lease.CancelBooking{ID: "job"})
	restored.wantTotals(hv1.Part_PART_FEATURE, "cad 1 4 10")
	restored.wantRequests("4 cad for 3")
}

func TestUsageTotalsOfJobBookingsAreCorrectAfterClocksAreSetBack(t *testing.T) {
	f := newBookingNode(t, monday.Add(20*time.Hour))
	f.site.Outage(clockError)
	f.apply(booking("job", "cad", 4))
	ends := f.run("job", "cad", 1)
	f.run("job", "cad", 1)
	f.site.ApplyAfter(6*time.Hour, shrink("job", "cad", 3))
	f.site.ApplyAfter(time.Hour, lease.CancelBooking{ID: "job"})
	f.site.ApplyAfter(time.Hour, ends)
	if refusal := f.site.CorrectClocks(clockError); refusal != nil {
		t.Fatal(refusal)
	}
	f.site.Pass(time.Hour)
	f.wantTotals(hv1.Part_PART_FEATURE, "cad 1 4 30")
	f.wantRequests("1 cad for 1, 1 cad for 2, 4 cad for 7")
}

func TestUsageTotalsPreferAnImportedDebugLogToBookedSeats(t *testing.T) {
	f := newBookingNode(t, monday)
	claim := f.apply(lease.ClaimMirror{Tenant: lease.DefaultTenant, Name: "old", Process: "p", StaleAfter: 12 * time.Hour}).Claim
	f.apply(lease.UpdateMirror{Tenant: lease.DefaultTenant, Name: "old", Claim: claim, Complete: true, Pools: []lease.ExternalChange{{
		ExternalKey: lease.ExternalKey{Server: "27000@lic1", Vendor: "omega", Feature: "fea"}, ExternalFacts: lease.ExternalFacts{Total: 5}}}})
	f.apply(booking("job", "fea", 2))
	f.site.Pass(4 * time.Hour)
	f.wantTotals(hv1.Part_PART_FEATURE, "fea 1 2 8")

	hour := func(n time.Duration) lease.Date { return lease.DateOf(monday.Add(n * time.Hour)) }
	must(f.AppendLog(t.Context(), history.LogBatch{
		Source: history.Source{Tenant: lease.DefaultTenant, Vendor: "omega", Mirror: "old", Server: "27000@lic1"}, From: hour(0), To: hour(3),
		Events: []lease.Event{{Kind: lease.Ended, Lease: lease.Ref{ID: 1}, Feature: "fea", Count: 2, Principal: lease.Principal{User: "ann", Host: "node1"},
			StartDate: hour(1), Date: hour(2), Release: lease.ReleasedNormal}},
	}))
	// The total is four seat-hours. Two seats were in use for one hour according to the imported debug log, and stayed booked for
	// one more hour after that log ended.
	f.wantTotals(hv1.Part_PART_FEATURE, "fea 1 2 4")
}
