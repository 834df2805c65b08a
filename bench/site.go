package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seatkeeper/seatkeeper/bench/load"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Names of the rows and values of the Site benchmark.
const (
	RowSite         = "heartbeats of the large tenant"
	RowSiteFrozen   = "heartbeats of the large tenant while a follower is frozen"
	RowSecondBeats  = "heartbeats of the second tenant"
	RowSecondCycles = "cycles of the second tenant"

	ValueSiteFailed  = "requests that were refused or failed"
	ValueSiteExpired = "leases that expired"
)

// RowSiteStep names the report row of a step with a lower heartbeat rate.
func RowSiteStep(rate float64) string { return fmt.Sprintf("heartbeats at %g per second", rate) }

// SiteCores names the report value for the leader's CPU use during a row of the Site benchmark.
func SiteCores(row string) string { return "cores of the leader, " + row }

// SiteEntries names the report value for the rate of log entries during a row of the Site benchmark.
func SiteEntries(row string) string { return "log entries per second, " + row }

const (
	// siteConnections is the number of connections that carry a tenant's heartbeats. With this many, the responses to one
	// log entry rarely share a connection, so the leader writes each one separately, as it does for separate programs.
	siteConnections = 400
	// connectRate is how many of those connections are opened per second.
	connectRate = 100
	// secondSessions is the number of sessions of the second tenant. Each second, that tenant sends secondBeats
	// heartbeats, and secondCycles of its programs check out a seat and check it in.
	secondSessions, secondBeats, secondCycles = 1000, 28, 2

	// These limits bound the memory of the load generator and the duration of a run.
	maxSiteSessions, maxSiteRate, maxSiteSteps = 1_000_000, 50_000, 20
	maxSiteDuration, maxRoundTrip              = 24 * time.Hour, time.Second
)

// Site is a benchmark that sends the unary heartbeats of a large site in an open loop, with a delay between the nodes.
type Site struct {
	// Sessions is the number of sessions of the large tenant, which sends Rate heartbeats per second for Duration.
	Sessions int
	Rate     float64
	Duration time.Duration
	// RoundTrip is the round-trip time of Raft messages.
	RoundTrip time.Duration
	// Freeze is how long a follower is frozen in the middle of the run.
	Freeze time.Duration
	// Steps lists further heartbeat rates. Each is measured for StepDuration, without the second tenant.
	Steps        []float64
	StepDuration time.Duration
}

// Validate checks the settings. The error messages name the flags of "seatkeeper bench site".
func (s Site) Validate() error {
	for _, rate := range append([]float64{s.Rate}, s.Steps...) {
		if !(rate >= 1 && rate <= maxSiteRate) {
			return fmt.Errorf("--rate and --steps must be between 1 and %d, not %g", maxSiteRate, rate)
		}
	}
	switch {
	case s.Sessions < 1 || s.Sessions > maxSiteSessions:
		return fmt.Errorf("--sessions %d: must be between 1 and %d", s.Sessions, maxSiteSessions)
	case len(s.Steps) > maxSiteSteps:
		return fmt.Errorf("--steps lists %d rates: the limit is %d", len(s.Steps), maxSiteSteps)
	case min(s.Duration, s.StepDuration) <= 0 || max(s.Duration, s.StepDuration) > maxSiteDuration:
		return fmt.Errorf("--duration and --step-duration must be positive and at most %s", maxSiteDuration)
	case s.RoundTrip < 0 || s.RoundTrip > maxRoundTrip:
		return fmt.Errorf("--round-trip %s: must be between 0 and %s", s.RoundTrip, maxRoundTrip)
	case s.Freeze < 0 || s.Freeze > s.Duration:
		return fmt.Errorf("--freeze %s: must be between 0 and --duration (%s)", s.Freeze, s.Duration)
	}
	return nil
}

// SiteFailure returns an error if the report of a Site shows that a request failed or a lease expired.
func SiteFailure(r *load.Report) error {
	failed, _ := r.Find(ValueSiteFailed)
	expired, _ := r.Find(ValueSiteExpired)
	if failed.Value+expired.Value == 0 {
		return nil
	}
	return fmt.Errorf("the cluster did not serve the whole site: %.0f requests were refused or failed, and %.0f leases expired; the report lists the reasons", failed.Value, expired.Value)
}

// Run measures the steps and then the whole site. If a request fails, Run records that in the report and returns no
// error; see SiteFailure.
func (s Site) Run(ctx context.Context, t *Target, r *load.Report) error {
	if err := errors.Join(s.Validate(), t.validate(1)); err != nil {
		return err
	}
	if t.SetRoundTrip == nil || len(t.Tenants) < 2 {
		return errors.New("this benchmark delays the traffic between the nodes, so it must start its own servers, with two tenants")
	}
	// The steps use only a few sessions, because their rates are too low to keep all sessions alive.
	few := min(s.Sessions, siteConnections)
	large, err := t.siteTenant(ctx, t.Tenants[0], few, few)
	if err != nil {
		return err
	}
	defer large.wire.Close()
	if err := t.SetRoundTrip(s.RoundTrip); err != nil {
		return err
	}
	for _, rate := range s.Steps {
		step := load.Step{Name: RowSiteStep(rate), Clients: few, Rate: rate, Duration: s.StepDuration}
		if err := large.measure(ctx, t, r, step, nil); err != nil {
			return err
		}
	}
	// Open the other sessions without the delay, because a tenant's checkouts are limited per commit.
	if err := t.SetRoundTrip(0); err != nil {
		return err
	}
	if err := large.open(ctx, s.Sessions-few); err != nil {
		return err
	}
	second, err := t.siteTenant(ctx, t.Tenants[1], min(s.Sessions, secondSessions), min(s.Sessions, secondBeats))
	if err != nil {
		return err
	}
	defer second.wire.Close()
	if err := t.SetRoundTrip(s.RoundTrip); err != nil {
		return err
	}
	if err := s.together(ctx, t, r, large, second); err != nil {
		return err
	}
	r.Notes = append(r.Notes,
		"requests arrive at random times in an open loop, and are not retried; latency is measured from the time at which a request was due",
		fmt.Sprintf("Raft messages have a round-trip time of %s, except while the sessions are opened; clients and gossip are not delayed", s.RoundTrip))
	return reportLosses(ctx, t, r, large, second)
}

// together runs the load of both tenants, and freezes a follower for a part of the time.
func (s Site) together(ctx context.Context, t *Target, r *load.Report, large, second *siteTenant) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var frozen atomic.Bool
	whileFrozen := load.NewTally()
	beats := load.NewTally()
	cycles := load.NewTally()
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := s.freezeFollower(ctx, t, large.wire, &frozen); err != nil {
			cancel(err)
		}
	})
	wg.Go(func() {
		load.Arrive(ctx, secondBeats, s.Duration, func(i int, due time.Time) { beats.Note(due, second.heartbeat(ctx, i)) })
	})
	wg.Go(func() {
		load.Arrive(ctx, secondCycles, s.Duration, func(i int, due time.Time) { cycles.Note(due, second.cycle(ctx, i)) })
	})
	step := load.Step{Name: RowSite, Clients: s.Sessions, Rate: s.Rate, Duration: s.Duration}
	err := large.measure(ctx, t, r, step, func(due time.Time, err error) {
		if frozen.Load() {
			whileFrozen.Note(due, err)
		}
	})
	if err != nil {
		cancel(err)
	}
	wg.Wait()
	if s.Freeze > 0 {
		r.Rows = append(r.Rows, whileFrozen.Row(load.Step{Name: RowSiteFrozen, Clients: s.Sessions, Rate: s.Rate, Duration: s.Freeze}))
	}
	r.Rows = append(r.Rows,
		beats.Row(load.Step{Name: RowSecondBeats, Clients: len(second.sessions), Rate: secondBeats, Duration: s.Duration}),
		cycles.Row(load.Step{Name: RowSecondCycles, Clients: len(second.sessions), Rate: secondCycles, Duration: s.Duration}))
	return context.Cause(ctx)
}

// freezeFollower stops a follower in the middle of the run, and sets frozen until the follower continues.
func (s Site) freezeFollower(ctx context.Context, t *Target, w *Wire, frozen *atomic.Bool) error {
	if s.Freeze == 0 || !load.Sleep(ctx, (s.Duration-s.Freeze)/2) {
		return nil
	}
	leader := w.Leader()
	follower := slices.IndexFunc(t.Addresses, func(a string) bool { return a != leader })
	if follower < 0 {
		return errors.New("the cluster has no follower to freeze")
	}
	resume, err := load.Freeze(t.PID(t.Addresses[follower]))
	if err != nil {
		return fmt.Errorf("cannot freeze a follower: %w", err)
	}
	frozen.Store(true)
	load.Sleep(ctx, s.Freeze)
	frozen.Store(false)
	return resume()
}

// reportLosses adds the numbers of failed requests and of expired leases to the report.
func reportLosses(ctx context.Context, t *Target, r *load.Report, tenants ...*siteTenant) error {
	var failed int64
	for _, row := range r.Rows {
		if row.Name != RowSiteFrozen { // RowSite includes these requests
			failed += row.Failed()
		}
	}
	r.Add(ValueSiteFailed, float64(failed), "requests")
	w, err := t.Dial(ctx, 1)
	if err != nil {
		return err
	}
	defer w.Close()
	status, err := w.status(ctx)
	if err != nil {
		return err
	}
	inUse := map[string]int{}
	for _, p := range status.Pools {
		inUse[p.Tenant] += int(p.InUse)
	}
	expired := 0
	for _, tenant := range tenants {
		expired += max(0, len(tenant.sessions)-inUse[tenant.name])
	}
	r.Add(ValueSiteExpired, float64(expired), "leases")
	return nil
}

// siteTenant holds the sessions of one tenant, and the connections that carry their heartbeats.
type siteTenant struct {
	name     string
	wire     *Wire
	sessions []*holder
	// finding is set while one heartbeat looks for a new leader on behalf of all others.
	finding atomic.Bool
}

// siteTenant opens a tenant's first sessions and its connections, which use an access token with the client role.
func (t *Target) siteTenant(ctx context.Context, name string, sessions, connections int) (*siteTenant, error) {
	token, err := t.ClientToken(ctx, name)
	if err != nil {
		return nil, err
	}
	own := *t
	own.Tenants, own.Token = []string{name}, token
	w, err := own.Dial(ctx, connections)
	if err != nil {
		return nil, err
	}
	tenant := &siteTenant{name: name, wire: w}
	if err := tenant.open(ctx, sessions); err != nil {
		w.Close()
		return nil, err
	}
	// Send one heartbeat on each connection, so that no TLS handshake is measured.
	load.Arrive(ctx, connectRate, time.Duration(connections)*time.Second/connectRate, func(i int, _ time.Time) { _ = tenant.heartbeat(ctx, i) })
	return tenant, nil
}

// open adds n sessions with one lease each.
func (s *siteTenant) open(ctx context.Context, n int) error {
	p, err := openPool(ctx, s.wire.target, len(s.sessions), n)
	defer p.close(ctx)
	s.sessions = append(s.sessions, slices.Concat(p.byTenant...)...)
	return err
}

// measure sends the heartbeats of one step, and reports them with the leader's CPU use and log entries. The observe
// function, if not nil, also receives the result of each heartbeat.
func (s *siteTenant) measure(ctx context.Context, t *Target, r *load.Report, step load.Step, observe func(due time.Time, err error)) error {
	done, finished := t.watch(step.Name, step.Duration, 0)
	defer finished()
	leader := s.wire.Leader()
	before, err := t.scrape(ctx, leader)
	if err != nil {
		return err
	}
	began := time.Now()
	tally := load.NewTally()
	load.Arrive(ctx, step.Rate, step.Duration, func(i int, due time.Time) {
		err := s.heartbeat(ctx, i)
		tally.Note(due, err)
		if observe != nil {
			observe(due, err)
		}
		done.Add(1)
	})
	seconds := time.Since(began).Seconds()
	after, err := t.scrape(ctx, leader)
	if err != nil {
		return err
	}
	r.Rows = append(r.Rows, tally.Row(step))
	if s.wire.Leader() != leader {
		r.Notes = append(r.Notes, fmt.Sprintf("the leader changed during %q, so its CPU use and log entries are unknown", step.Name))
		return nil
	}
	r.Add(SiteCores(step.Name), (after[metricCPU]-before[metricCPU])/seconds, "cores")
	r.Add(SiteEntries(step.Name), (after[metricBatchCount]-before[metricBatchCount])/seconds, "")
	return nil
}

// heartbeat sends heartbeat number i. The sessions and the connections take turns.
func (s *siteTenant) heartbeat(ctx context.Context, i int) error {
	if s.finding.Load() {
		return &load.Reasoned{Reason: notLeader, Err: errors.New("no leader is known")}
	}
	cc, err := s.wire.conn(i)
	if err != nil {
		return err
	}
	h := s.sessions[i%len(s.sessions)]
	call, cancel := s.wire.target.call(ctx)
	defer cancel()
	response, err := pb.NewSeatsClient(cc).Renew(call, &pb.RenewRequest{SessionId: h.id, SessionSecret: h.secret,
		Incarnation: h.incarnation, Tenant: h.tenant, Held: h.held, Background: true})
	if err != nil {
		refusal := reasonOf(err)
		if refusal.Reason == notLeader && s.finding.CompareAndSwap(false, true) {
			defer s.finding.Store(false)
			_, _ = s.wire.Find(ctx)
		}
		return refusal
	}
	if len(response.Leases) == 0 {
		return &load.Reasoned{Reason: "lost", Err: errors.New("the session has lost its lease")}
	}
	return nil
}

// cycle checks out a seat in a new session, and checks it in.
func (s *siteTenant) cycle(ctx context.Context, i int) error {
	h := s.wire.newHolder(len(s.sessions)+i, 1, s.wire.target.Feature)
	if err := h.checkout(ctx); err != nil {
		return err
	}
	return h.checkin(ctx, true)
}
