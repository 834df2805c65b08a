package sim

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// A crowd is a group of sessions that wait for one feature and then give up at the same moment, like a canceled job array.
// Ledger.Check reports a waiter that the departure leaves unserved.
const (
	crowdSize = 24
	// crowdFollowers join the queue behind the crowd, and stay when it leaves.
	crowdFollowers = 3
	// crowdEvery is the average time between crowds. Crowds are rare, because the monitor checks the whole state after
	// each command.
	crowdEvery = time.Minute
	// crowdStep is the time between the steps of a crowd's visit.
	crowdStep = time.Second
	// crowdWait must not exceed longestWait, on which seatBound relies.
	crowdWait = 10 * crowdStep
)

// crowdMember is one session of a crowd. It never uses the seats that it gets.
type crowdMember struct {
	*client
	ref    lease.SessionRef
	queued bool
}

// sendCrowds sends one crowd after another until ctx is done.
func (w *world) sendCrowds(ctx context.Context) {
	rnd := stream(w.cfg.Seed, 20)
	clients := make([]*client, crowdSize+crowdFollowers)
	for i := range clients {
		clients[i] = newClient(w, len(w.clients)+i)
	}
	for n := 0; clients[0].pause(ctx, time.Duration(rnd.Int64N(int64(2*crowdEvery)))); n++ {
		var members []*crowdMember
		for i, c := range clients {
			id := lease.SessionID{0xcc, byte(i), byte(n), byte(n >> 8)}
			members = append(members, &crowdMember{client: c, ref: lease.SessionRef{ID: id, Incarnation: 1}})
		}
		w.visit(ctx, w.crowdFeature(rnd), members)
	}
}

// crowdFeature picks a feature with several seats. It prefers the features that have a cap or a reservation.
func (w *world) crowdFeature(rnd *rand.Rand) string {
	features := []string{"cad", "solver", "field", "units"}
	var limited []string
	if n := w.nodes[rnd.IntN(len(w.nodes))].current(); n != nil {
		n.ReadStale(func(ld *lease.Ledger) {
			for _, r := range ld.Policy("").Rules {
				if (r.Kind == lease.RuleMax || r.Kind == lease.RuleReserve) && slices.Contains(features, r.Feature) {
					limited = append(limited, r.Feature)
				}
			}
		})
	}
	if len(limited) > 0 {
		features = limited
	}
	return features[rnd.IntN(len(features))]
}

// visit makes a crowd join the queue and leave it. The first members fill the feature. They keep their seats until the
// others have left, because freed seats would serve the followers even if the departures did not.
func (w *world) visit(ctx context.Context, feature string, members []*crowdMember) {
	together := func(list []*crowdMember, do func(*crowdMember)) {
		var all sync.WaitGroup
		for _, m := range list {
			all.Go(func() { do(m) })
		}
		all.Wait()
		time.Sleep(crowdStep)
	}
	crowd, followers := members[:crowdSize], members[crowdSize:]
	w.logf("a crowd asks for %s", feature)
	together(crowd, func(m *crowdMember) { m.join(ctx, feature, 1+m.intn(3)) })
	together(followers, func(m *crowdMember) { m.join(ctx, feature, 1) })
	var left atomic.Int32
	together(crowd, func(m *crowdMember) {
		if m.queued && m.giveUp(ctx) {
			left.Add(1)
		}
	})
	together(members, func(m *crowdMember) {
		if m.ref.Seq == 1 { // the session has not been closed yet
			m.close(ctx)
		}
	})
	if left.Load() >= crowdSize/2 {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.report.Crowds++
	}
}

func (m *crowdMember) join(ctx context.Context, feature string, count int) {
	m.ref.Seq++
	cmd := lease.Checkout{
		Tenant: lease.DefaultTenant, Session: m.ref, Principal: m.principal(m.ref.ID),
		Items: []lease.Item{{Feature: feature, Count: count}}, Wait: crowdWait,
	}
	a, err := m.call(ctx, func() lease.Command { return cmd })
	m.queued = err == nil && a.Reply.Place != nil
}

// giveUp leaves the queue, usually by closing the session, and reports whether the cluster confirmed it.
func (m *crowdMember) giveUp(ctx context.Context) bool {
	if m.chance(75) {
		return m.close(ctx)
	}
	leave := lease.Leave{Session: m.ref}
	leave.Session.Seq = 0
	return m.accepted(ctx, leave)
}

func (m *crowdMember) close(ctx context.Context) bool {
	m.ref.Seq++
	return m.accepted(ctx, lease.CheckIn{Session: m.ref, Close: true})
}

func (m *crowdMember) accepted(ctx context.Context, cmd lease.Command) bool {
	a, err := m.call(ctx, func() lease.Command { return cmd })
	return err == nil && a.Reply.Refusal == nil
}
