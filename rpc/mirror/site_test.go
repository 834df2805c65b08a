package mirror_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	"github.com/seatkeeper/seatkeeper/rpc/mirror"
	"github.com/seatkeeper/seatkeeper/rpc/mirror/report"
	"github.com/seatkeeper/seatkeeper/rpc/rpctest"
)

const every, stale = 30 * time.Second, 3 * time.Minute

// site is a cluster, and a foreign server with the feature flow.
type site struct {
	*rpctest.Cluster
	t     *testing.T
	admin *client.Client

	mu      sync.Mutex
	total   int // 0: the server is down
	holders []string
	handle  int
}

func bubble(t *testing.T, seats int, test func(*testing.T, *site)) {
	synctest.Test(t, func(t *testing.T) {
		c := rpctest.Start(t)
		test(t, &site{Cluster: c, t: t, admin: c.Client(), total: seats})
	})
}

func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// take asks the foreign server for a seat for "user host".
func (s *site) take(who string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.holders) >= s.total {
		return false
	}
	s.handle++
	s.holders = append(s.holders, fmt.Sprintf("%s :0 (v1.0) (old/27000 %d), start Mon 2/10 9:00\n", who, s.handle))
	return true
}

func (s *site) leave(who string) {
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

func (s *site) newMirror(change ...func(*mirror.Config)) (*mirror.Mirror, *client.Client) {
	cfg := mirror.Config{Client: s.Client(), Logger: slog.New(slog.DiscardHandler), Name: "old", Read: s.lmstat,
		Format: report.Lmstat, Every: every, Stale: stale, SignerKey: s.SignerKey}
	for _, f := range change {
		f(&cfg)
	}
	m, err := mirror.New(cfg)
	if err != nil {
		s.t.Fatal(err)
	}
	return m, cfg.Client
}

// start runs a mirror; kill ends it without a last word to the cluster.
func (s *site) start(change ...func(*mirror.Config)) (kill func()) {
	m, sdk := s.newMirror(change...)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- m.Run(ctx) }()
	kill = sync.OnceFunc(func() {
		_ = sdk.Close(ctx)
		cancel()
		if err := <-done; err != nil {
			s.t.Error(err)
		}
	})
	s.t.Cleanup(kill)
	pass(time.Second)
	return kill
}

var oneSeat = []lease.Item{{Feature: "flow", Count: 1}}

// book asks for a job's seat, or keeps its place in the queue.
func (s *site) book(job, user string) bool {
	return s.Apply(lease.HoldBooking{Wait: lease.MaxBookingWait,
		MakeBooking: lease.MakeBooking{ID: job, Items: oneSeat, For: 24 * time.Hour, Only: lease.Principal{User: user}}}).Refusal == nil
}

func (s *site) cancel(job string) { s.Apply(lease.CancelBooking{ID: job}) }

func (s *site) leases() (list []lease.Lease) {
	s.Read(func(b *lease.Book) { list, _ = b.Leases(lease.Filter{}, 0, 1000) })
	return list
}

// want compares the users of all leases, the free seats of all pools, and a part of each alarm.
func (s *site) want(users string, free int, alarms ...string) {
	s.t.Helper()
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
		left += int(p.Total - p.InUse - p.Reserved)
	}
	if strings.Join(names, " ") != users || left != free || !slices.EqualFunc(status.Alarms, alarms, strings.Contains) {
		s.t.Fatalf("leases of %v, %d free, alarms %q; want [%s], %d, %q", names, left, status.Alarms, users, free, alarms)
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
