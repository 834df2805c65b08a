package reports

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// site is a node with a real ledger and a real history store, and a clock that the test controls.
type site struct {
	*simulated.Site
	t     *testing.T
	api   *Service
	store *history.Store
}

// sunday is the day on which daylight saving time begins in Europe.
var sunday = time.Date(2026, 3, 29, 0, 0, 0, 0, time.UTC)

// newSite returns a simulated node that licenses versions 1, 2, … of the feature "cad" with the given numbers of seats.
func newSite(t *testing.T, seats ...int) *site {
	s := &site{Site: simulated.NewSite("c1", sunday), t: t}
	s.store = s.Open(history.Config{Dir: t.TempDir()})
	t.Cleanup(s.store.Close)
	s.api = New(s)
	l := lease.License{ID: "l", Vendor: "acme", Tenant: lease.DefaultTenant}
	for i, n := range seats {
		l.Entitlements = append(l.Entitlements, lease.Entitlement{Feature: "cad", Version: fmt.Sprint(i + 1), Serial: fmt.Sprint(i), Count: n,
			Share: lease.DefaultShareRule, Profile: lease.Profile{Lifespan: lease.MaxTTL}})
	}
	s.apply(lease.InstallLicense{License: l})
	return s
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (s *site) ID() string                          { return "n" }
func (s *site) Peers() []cluster.Peer               { return []cluster.Peer{{ID: "n"}} }
func (s *site) Leader() (fsm.Epoch, bool)           { return fsm.Epoch{}, true }
func (s *site) History() *history.Store             { return s.store }
func (s *site) pass(d time.Duration)                { s.Pass(d) }
func (s *site) apply(cmd lease.Command) lease.Reply { return s.Apply(cmd) }

func (s *site) requestSeat(user, version string, wait time.Duration) (leave func(), granted bool) {
	c := s.Checkout("cad", 1, lease.Principal{User: user, Host: "desk"})
	c.Items[0].Version, c.Wait = version, wait
	return func() { s.Apply(simulated.CheckIn(c)) }, s.Apply(c).Refusal == nil
}

func (s *site) leases(r *pb.LeasesRequest, size int) (users []string, page LeasePage) {
	page = must(s.api.Leases(s.t.Context(), r, lease.Filter{}, size))
	for _, l := range page.Leases {
		users = append(users, l.Principal.User)
	}
	return users, page
}

func (s *site) want(want string, got ...any) {
	s.t.Helper()
	if text := strings.TrimSpace(fmt.Sprintln(got...)); text != want {
		s.t.Errorf("got %s, want %s", text, want)
	}
}

func TestLeaseListIsSortedAcrossAllResultPages(t *testing.T) {
	const n = 2500
	s := newSite(t, n)
	leave := map[string]func(){}
	for i := range n {
		user := fmt.Sprintf("u%04d", i*7%n)
		leave[user], _ = s.requestSeat(user, "", 0)
		s.pass(time.Second)
	}
	users, _ := s.leases(&pb.LeasesRequest{Sort: "-since", Offset: n - 2}, 5)
	s.want("[u0007 u0000]", users)
	var all []string
	for r := (&pb.LeasesRequest{Sort: "user"}); ; {
		users, page := s.leases(r, 250)
		all = append(all, users...)
		leave[users[0]]() // a check-in between two page requests must not change where the next page starts
		if r.PageToken = page.Next; page.Next == "" {
			break
		}
	}
	if !slices.Equal(all, slices.Sorted(maps.Keys(leave))) {
		t.Errorf("%d of %d leases, sorted: %v", len(all), n, slices.IsSorted(all))
	}
	for _, r := range []*pb.LeasesRequest{{Sort: "age"}, {PageToken: "x"}, {Offset: maxOffset + 1}, {Search: "\x00"}} {
		if _, err := s.api.Leases(t.Context(), r, lease.Filter{}, 1); err == nil {
			t.Errorf("%v is accepted", r)
		}
	}
}

func TestLeaseSearchMatchesAllWordsAndIgnoresAccents(t *testing.T) {
	s := newSite(t, 9)
	for _, user := range []string{"Jürgen", "ame\u0301lie", "Łukasz", "İpek", "ann", "ann", "ann"} {
		s.requestSeat(user, "", 0)
	}
	for text, want := range map[string]string{"jurgen": "[Jürgen]", "AMÉLIE": "[ame\u0301lie]", "lukasz": "[Łukasz]", "ipek": "[İpek]",
		"cad\tann\r\n": "[ann ann ann]", "ann jurgen": "[]", "101": "[Jürgen]", "10": "[]"} {
		users, _ := s.leases(&pb.LeasesRequest{Search: text}, 9)
		s.want(want, users)
	}
	_, page := s.leases(&pb.LeasesRequest{Totals: true}, 1)
	s.want("7 5 5", page.Totals.Leases, page.Totals.Seats, page.Totals.Users)
}

// busySite returns a simulated node with two hours of usage history. Two sessions of ann share the seat of version 1. The seat
// of version 2 is held by bob for the first hour, and then by kim, who was denied once. All requests of eve are denied.
func busySite(t *testing.T) *site {
	s := newSite(t, 1, 1)
	s.requestSeat("ann", "1", 0)
	s.requestSeat("ann", "1", 0)
	leave, _ := s.requestSeat("bob", "2", 0)
	s.pass(time.Hour)
	s.requestSeat("eve", "2", 0)
	s.requestSeat("eve", "3", 0)
	s.requestSeat("kim", "2", 0)
	s.pass(time.Minute)
	leave()
	s.requestSeat("kim", "2", 0)
	s.pass(time.Hour - time.Minute)
	return s
}

func TestUsageIsReportedSeparatelyForEachVersion(t *testing.T) {
	s := busySite(t)
	old := must(s.api.UsageSums(t.Context(), &pb.UsageSumsRequest{By: "version", AcrossFeatures: true, To: s.Now().Format(time.RFC3339)})).Sums[0]
	s.want("1 14400 7200 1", old.Feature+old.Key, old.SeatSeconds, old.ChargedSeconds, old.Peak)
	p := must(s.api.Concurrency(t.Context(), &pb.ConcurrencyRequest{From: sunday.Format(time.RFC3339), StepMs: 1e9, ByVersion: true})).Points
	s.want("1 1 2 1", p[0].Version, p[0].Peak, p[1].Version, p[1].Peak)
	s.want("0 1", len(must(s.api.Usage(t.Context(), &pb.UsageRequest{Version: "1"})).Records), len(must(s.api.Usage(t.Context(), &pb.UsageRequest{Version: "2"})).Records))
}

func TestDenialsAreFilteredAndCountedAcrossAllResultPages(t *testing.T) {
	s := busySite(t)
	for want, r := range map[string]*pb.DenialsRequest{
		"kim 3 2 2 eve": {}, "eve 2 2 1 eve": {OnlyTrue: true}, "eve 1 1 1 eve": {Reason: "version"}, "kim 1 0 1 kim": {Search: "KÍM cad"},
	} {
		r.Totals, r.PageSize = true, 1
		a := must(s.api.Denials(t.Context(), r))
		s.want(want, a.Denials[0].User, a.Totals.Denials, a.Totals.TrueDenials, a.Totals.Users, a.Totals.ByUser[0].Key)
	}
	if a, err := s.api.Denials(t.Context(), &pb.DenialsRequest{Reason: string(lease.StaleReport)}); err != nil || len(a.Denials) > 0 {
		t.Errorf("filtering by a reason that occurs only in history records: %v, %v", a, err)
	}
}

func TestHeatmapUsesTheRequestedTimeZone(t *testing.T) {
	s := busySite(t)
	for zone, want := range map[string]string{ // each expected value lists the weekday, hour, mean seats in use and denials
		"Europe/Berlin": "[7 1 2 0 7 3 2 2]", "Asia/Kolkata": "[7 5 2 0 7 6 2 2 7 7 2 0]", "America/Denver": "[6 18 2 0 6 19 2 2]",
	} {
		var got []any
		for _, c := range must(s.api.Heatmap(t.Context(), &pb.HeatmapRequest{Zone: zone, To: s.Now().Format(time.RFC3339)})).Cells {
			if c.Peak > 0 {
				got = append(got, c.Weekday, c.Hour, c.Mean, c.Denials)
			}
		}
		s.want(want, got)
	}
	if _, err := s.api.Heatmap(t.Context(), &pb.HeatmapRequest{Zone: "Mars"}); err == nil {
		t.Error("an unknown zone is accepted")
	}
}
