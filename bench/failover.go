package bench

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/bench/load"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Failover repeatedly kills the leader with SIGKILL under load, and measures the time until the next
// acknowledged checkout.
type Failover struct {
	Kills int
	// Clients is the number of clients that generate load throughout the run and detect the recovery.
	Clients int
	// Rest is how long the cluster runs with all nodes up before the next leader is killed.
	Rest time.Duration
	// Freeze stops the leader with SIGSTOP, so that its connections stay open, and kills it only after the failover.
	Freeze bool
}

// Names of the report rows of the failover benchmark.
const (
	// RowFailover names the report row for the time from killing the leader until a checkout sent after the kill is
	// acknowledged. The clients that measure this time try all nodes without backoff.
	RowFailover = "failover"
	// RowFailoverSDK names the report row for the failover time of SDK clients, which use backoff.
	RowFailoverSDK = "failover, SDK"
	// RowFollows names the report row for the time from restarting a killed node until the node is a follower again.
	RowFollows = "failover: killed node started, to following again"
)

// Names of the report values of the failover benchmark.
const (
	ValueKills    = "kills"
	ValueLateAck  = "kills after which nobody was served within 10 s"
	ValueLateNode = "killed nodes that did not follow again within 30 s"
)

const (
	// The report counts a failover as late if it takes longer than lateAck, and a node's rejoin as late if it takes
	// longer than lateNode. Both thresholds are far above the cluster's timeouts, so that a slow machine alone does not
	// exceed them.
	lateAck, lateNode = 10 * time.Second, 30 * time.Second
	// The benchmark fails if a failover takes longer than failoverBound, or if a node takes longer than followBound to
	// rejoin.
	failoverBound, followBound = 2 * time.Minute, 5 * time.Minute
)

// Run kills the leader the configured number of times and reports the recovery times.
func (f Failover) Run(ctx context.Context, t *Target, r *load.Report) error {
	switch {
	case t.Nodes == nil:
		return errors.New("the failover benchmark kills servers, so it must start its own cluster: omit --addr")
	case f.Kills < 1 || f.Clients < 1:
		return fmt.Errorf("invalid number of kills (%d) or clients (%d): use 1 or more of each", f.Kills, f.Clients)
	}
	if err := t.validate(f.Clients); err != nil {
		return err
	}
	w, err := t.Dial(ctx, 1)
	if err != nil {
		return err
	}
	defer w.Close()
	load1, err := f.startLoad(ctx, t, w)
	if err != nil {
		return err
	}
	defer load1.stop()
	done, finished := t.watch("kills", 0, int64(f.Kills))
	defer finished()
	k := kills{freeze: f.Freeze, w: w, load: load1, raw: load.NewSample(), sdk: load.NewSample(), follows: load.NewSample()}
	for i := range f.Kills {
		if err := k.once(ctx); err != nil {
			return fmt.Errorf("kill %d of %d: %w", i+1, f.Kills, err)
		}
		done.Add(1)
		load.Sleep(ctx, f.Rest)
	}
	for _, row := range []load.Row{k.raw.Row(RowFailover, f.Clients), k.sdk.Row(RowFailoverSDK, f.Clients), k.follows.Row(RowFollows, f.Clients)} {
		row.PerSecond = 0 // the rate of kills is not meaningful
		r.Rows = append(r.Rows, row)
	}
	r.Add(ValueKills, float64(f.Kills), "times")
	r.Add(ValueLateAck, k.lateAcks, "times")
	r.Add(ValueLateNode, k.lateNodes, "times")
	r.Notes = append(r.Notes,
		fmt.Sprintf("the leader is killed with SIGKILL (kills: %d) while raw clients (%d) and SDK clients (%d) check seats out and in continuously", f.Kills, f.Clients, f.Clients),
		"failover time runs from just before the signal to the first acknowledged checkout that was sent after the process exited; a request whose response was lost is retried with the same sequence number",
		"the killed node is restarted and rejoins the cluster before the next kill")
	if f.Freeze {
		r.Notes = append(r.Notes, "the failover time begins when the leader is frozen with SIGSTOP, and the leader is killed only afterward")
	}
	return nil
}

// kills collects the measurements of a series of leader kills.
type kills struct {
	freeze              bool
	w                   *Wire
	load                *failoverLoad
	raw, sdk, follows   *load.Sample
	lateAcks, lateNodes float64
}

// once kills the leader, measures the failover and restarts the node.
func (k *kills) once(ctx context.Context) error {
	leader, err := k.w.Find(ctx)
	if err != nil {
		return err
	}
	nodes, killed := k.w.target.Nodes, time.Now()
	if k.freeze {
		_, err = load.Freeze(k.w.target.PID(leader))
	} else {
		err = nodes.Kill(leader)
	}
	if err != nil {
		return err
	}
	// Start waiting for a checkout only after the old leader has exited, because until then the old leader could still
	// respond.
	k.load.raw.expect(killed)
	k.load.sdk.expect(killed)
	for _, each := range []struct {
		*firstAck
		*load.Sample
	}{{k.load.raw, k.raw}, {k.load.sdk, k.sdk}} {
		took, err := each.wait(ctx, failoverBound)
		if err != nil {
			return fmt.Errorf("after killing %s: %w", leader, err)
		}
		each.Note(took)
		if took > lateAck {
			k.lateAcks++
		}
	}
	if k.freeze {
		if err := nodes.Kill(leader); err != nil {
			return err
		}
	}
	began := time.Now()
	if err := nodes.Start(leader); err != nil {
		return err
	}
	if err := k.w.waitFollows(ctx, leader); err != nil {
		return err
	}
	took := time.Since(began)
	k.follows.Note(took)
	if took > lateNode {
		k.lateNodes++
	}
	return ctx.Err()
}

// waitFollows waits until a restarted node has rejoined the cluster.
func (w *Wire) waitFollows(ctx context.Context, address string) error {
	bounded, cancel := context.WithTimeout(ctx, followBound)
	defer cancel()
	last := "no status was requested"
	for {
		s, err := w.status(bounded)
		switch {
		case err != nil:
			last = err.Error()
		default:
			last = "it is not a cluster member"
			for _, n := range s.Nodes {
				if n.Address != address {
					continue
				}
				if (n.Role == "follower" || n.Role == "leader") && n.StateHash != "" {
					return nil
				}
				last = "its role is " + n.Role
			}
		}
		load.Sleep(bounded, 20*time.Millisecond)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if bounded.Err() != nil {
			return fmt.Errorf("%s did not rejoin the cluster within %s: %s", address, followBound, last)
		}
	}
}

// status requests the cluster status from the leader, without retrying.
func (w *Wire) status(ctx context.Context) (*pb.StatusResponse, error) {
	leader, err := w.Find(ctx)
	if err != nil {
		return nil, err
	}
	cc, err := w.to(leader, 0)
	if err != nil {
		return nil, err
	}
	call, cancel := w.target.call(ctx)
	defer cancel()
	return pb.NewClusterClient(cc).Status(call, &pb.StatusRequest{})
}

// firstAck waits for the first acknowledged checkout that was sent after the leader exited.
type firstAck struct {
	mu           sync.Mutex
	killed, gone time.Time
	refused      map[string]int     // number of failures since the kill, by reason
	last         string             // message of the most recent failure
	got          chan time.Duration // capacity 1
}

func newFirstAck() *firstAck { return &firstAck{got: make(chan time.Duration, 1)} }

// expect starts waiting for the first acknowledged checkout. Call expect once the killed leader has exited.
func (a *firstAck) expect(killed time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.killed = killed
	a.gone = time.Now()
	a.refused = map[string]int{}
}

// acked records an acknowledged checkout.
func (a *firstAck) acked(sent time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.gone.IsZero() || !sent.After(a.gone) {
		return
	}
	a.got <- time.Since(a.killed)
	a.gone = time.Time{}
}

// failed records a checkout that was not acknowledged.
func (a *firstAck) failed(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.gone.IsZero() {
		return
	}
	reason := "error"
	var r *load.Reasoned
	if errors.As(err, &r) {
		reason = r.Reason
	}
	a.refused[reason]++
	a.last = err.Error()
}

func (a *firstAck) wait(ctx context.Context, bound time.Duration) (time.Duration, error) {
	select {
	case took := <-a.got:
		return took, nil
	case <-ctx.Done():
		return 0, ctx.Err()
	case <-time.After(bound):
		return 0, fmt.Errorf("no checkout was acknowledged within %s; errors seen by the clients: %s", bound, a.failureSummary())
	}
}

// failureSummary lists the failure reasons since the kill, with their counts.
func (a *firstAck) failureSummary() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.refused) == 0 {
		return "none"
	}
	var list []string
	for _, reason := range slices.Sorted(maps.Keys(a.refused)) {
		list = append(list, fmt.Sprintf("%s (%d times)", reason, a.refused[reason]))
	}
	return strings.Join(list, ", ") + "; last error: " + a.last
}

// failoverLoad holds the clients that run throughout the benchmark.
type failoverLoad struct {
	raw, sdk *firstAck
	cancel   context.CancelFunc
	wg       sync.WaitGroup
	clients  *sdkClients
}

func (f Failover) startLoad(ctx context.Context, t *Target, w *Wire) (*failoverLoad, error) {
	ctx, cancel := context.WithCancel(ctx)
	l := &failoverLoad{raw: newFirstAck(), sdk: newFirstAck(), cancel: cancel}
	var err error
	if l.clients, err = t.sdkClients(f.Clients, sessionsPerClient); err != nil {
		cancel()
		return nil, err
	}
	for i := range f.Clients {
		s, err := l.clients.session(ctx, i, sessionsPerClient)
		if err != nil {
			l.stop()
			return nil, err
		}
		l.wg.Go(func() { l.work(ctx, &sdkCycler{s, client.Item{Feature: t.Feature}}) })
		p := w.newProber(i, f.Clients)
		l.wg.Go(func() { p.work(ctx, l.raw) })
	}
	return l, nil
}

func (l *failoverLoad) stop() {
	ctx := context.Background()
	l.cancel()
	l.wg.Wait()
	l.clients.close(ctx)
}

// work runs one SDK client. If a check-in fails, the session keeps the lease, and the next checkout returns the same
// lease.
func (l *failoverLoad) work(ctx context.Context, c *sdkCycler) {
	for ctx.Err() == nil {
		sent := time.Now()
		leases, err := c.s.Checkout(ctx, c.item)
		if err != nil {
			l.sdk.failed(sdkReason(err))
			load.Sleep(ctx, proberPause)
			continue
		}
		l.sdk.acked(sent)
		for _, lease := range leases {
			_ = lease.CheckIn(ctx)
		}
	}
}
