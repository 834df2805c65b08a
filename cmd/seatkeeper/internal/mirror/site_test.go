package mirror

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/mirror/report"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	"github.com/seatkeeper/seatkeeper/rpc/rpctest"
)

const every, stale = 30 * time.Second, 3 * time.Minute

// site is the test environment: a Seatkeeper cluster, and a simulated FlexNet server that serves the feature "flow".
type site struct {
	*rpctest.Cluster
	t        *testing.T
	admin    *client.Client
	sessions byte

	mu      sync.Mutex
	total   int // the number of seats on the FlexNet server, or 0 if the server is down
	holders []string
	handle  int
}

// withSite runs a test in a synctest bubble, with a new Seatkeeper cluster and a simulated FlexNet server that has the given
// number of seats.
func withSite(t *testing.T, seats int, test func(*testing.T, *site)) {
	synctest.Test(t, func(t *testing.T) {
		c := rpctest.Start(t)
		test(t, &site{Cluster: c, t: t, admin: c.Client(), total: seats})
	})
}

func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// checkOutDirectly checks out a seat on the simulated FlexNet server, bypassing Seatkeeper. who has the form "user host".
func (s *site) checkOutDirectly(who string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.holders) >= s.total {
		return false
	}
	s.handle++
	s.holders = append(s.holders, fmt.Sprintf("%s :0 (v1.0) (old/27000 %d), start Mon 2/10 9:00\n", who, s.handle))
	return true
}

func (s *site) checkInDirectly(who string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.holders = slices.DeleteFunc(s.holders, func(line string) bool { return strings.HasPrefix(line, who+" ") })
}

func (s *site) setTotal(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.total = n
}

func (s *site) lmstat(context.Context) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.total == 0 {
		return nil, errors.New("connection refused")
	}
	return fmt.Appendf(nil, "Users of flow:  (Total of %d licenses issued;  Total of %d licenses in use)\n%s", s.total, len(s.holders), strings.Join(s.holders, "")), nil
}

// withReport returns an option that makes the mirror process read a fixed text as the third-party server's status report.
func withReport(text string) func(*settings) { return withMutableReport(mutableReport(text)) }

// mutableReport holds the text of a license server's status report, so that a test can replace the text between polls.
func mutableReport(text string) *atomic.Pointer[string] {
	p := new(atomic.Pointer[string])
	p.Store(&text)
	return p
}

// withMutableReport returns an option that makes the mirror process read the current value of text as the third-party server's
// status report at each poll.
func withMutableReport(text *atomic.Pointer[string]) func(*settings) {
	return func(c *settings) {
		c.format, c.read = report.Guess([]byte(*text.Load())), func(context.Context) ([]byte, error) { return []byte(*text.Load()), nil }
	}
}

// describedByLicense returns an option that takes the details of a third-party server's feature, such as its versions, from a
// license that is installed in Seatkeeper. Only that feature is mirrored.
func describedByLicense(feature string) func(*settings) {
	return func(c *settings) { c.features, c.useLicense = map[string]bool{feature: true}, true }
}

// start runs a mirror process, which copies the FlexNet server's status to Seatkeeper, and waits for its first update. The
// returned function stops the process as a crash would.
func (s *site) start(change ...func(*settings)) (kill func()) {
	kill = s.launch(change...)
	pass(time.Second)
	return kill
}

// launch runs a mirror process, which copies the FlexNet server's status to Seatkeeper, without waiting for its first update.
func (s *site) launch(change ...func(*settings)) (kill func()) {
	sdk := s.Client()
	cfg := settings{client: sdk, logger: slog.New(slog.DiscardHandler), name: "old", read: s.lmstat, format: report.Lmstat, every: every, stale: stale}
	for _, f := range change {
		f(&cfg)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- newProcess(cfg).run(ctx) }()
	kill = sync.OnceFunc(func() {
		_ = sdk.Close(ctx)
		cancel()
		if err := <-done; err != nil {
			s.t.Error(err)
		}
	})
	s.t.Cleanup(kill)
	return kill
}

var oneSeat = []lease.Item{{Feature: "flow", Count: 1}}

// book asks Seatkeeper to set one seat aside for a job, and reports whether that succeeded. If not, the job joins the queue or
// keeps its position in the queue.
func (s *site) book(job, user string) bool {
	return s.Apply(lease.HoldBooking{Wait: lease.MaxBookingWait,
		MakeBooking: lease.MakeBooking{ID: job, Items: oneSeat, For: 24 * time.Hour, Only: lease.Principal{User: user}}}).Refusal == nil
}

// checkout asks for seats in a new session, and returns the refusal or nil.
func (s *site) checkout(who lease.Principal, feature, version string, count int) *lease.Refusal {
	s.sessions++
	return s.Apply(lease.Checkout{Session: s.session(), Principal: who, Items: []lease.Item{{Feature: feature, Version: version, Count: count}}}).Refusal
}

// session returns the session of the latest checkout.
func (s *site) session() lease.SessionRef {
	return lease.SessionRef{ID: lease.SessionID{1, s.sessions}}
}

// expect makes a checkout and checks the reason for its refusal. An empty reason means that the checkout must be granted.
func (s *site) expect(want lease.Reason, user, item string, count int) {
	s.t.Helper()
	feature, version := lease.SplitItem(item)
	refusal := s.checkout(lease.Principal{User: user, Host: "node"}, feature, version, count)
	if refusal == nil && want != "" || refusal != nil && refusal.Reason != want {
		s.t.Fatalf("%d of %s for %s: got %v, want %q", count, item, user, refusal, want)
	}
}

func (s *site) policy(p lease.Policy) {
	s.t.Helper()
	if r := s.Apply(lease.ApplyPolicy{Policy: p, Expected: lease.AnyVersion}).Refusal; r != nil {
		s.t.Fatal(r)
	}
}

func (s *site) pools() (list []lease.PoolStatus) {
	s.Read(func(ld *lease.Ledger) { list = ld.Pools("") })
	return list
}

func (s *site) cancel(job string) { s.Apply(lease.CancelBooking{ID: job}) }

func (s *site) leases() (list []lease.Lease) {
	s.Read(func(ld *lease.Ledger) { list, _ = ld.Leases(lease.Filter{}, 0, 1000) })
	return list
}

// want checks the sorted users of all leases and the total number of free seats. Each raised alarm must contain the corresponding
// string in alarms.
func (s *site) want(users string, free int, alarms ...string) {
	s.t.Helper()
	s.Read(func(ld *lease.Ledger) {
		if err := ld.Check(); err != nil {
			s.t.Error(err)
		}
	})
	var names []string
	for _, l := range s.leases() {
		names = append(names, l.Principal.User)
	}
	slices.Sort(names)
	status, err := s.admin.Status(s.t.Context(), false)
	if err != nil {
		s.t.Fatal(err)
	}
	left := 0
	for _, p := range status.Pools {
		left += int(p.GetFree())
	}
	var active []string
	for _, a := range status.ActiveAlarms {
		if a.Kind != "pool_full" && a.Kind != "licence_ends" { // these follow from the sample reports, and are no faults
			active = append(active, a.Text)
		}
	}
	if strings.Join(names, " ") != users || left != free || !slices.EqualFunc(active, alarms, strings.Contains) {
		s.t.Fatalf("leases of %v, %d free, alarms %q; want [%s], %d, %q", names, left, active, users, free, alarms)
	}
}

func (s *site) gauge(name string) float64 {
	families, err := s.Metrics.Gather()
	for _, f := range families {
		if f.GetName() == name {
			return f.Metric[0].GetGauge().GetValue()
		}
	}
	s.t.Fatal("no metric ", name, err)
	return 0
}
