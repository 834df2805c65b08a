package sim

import (
	"context"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// CrashPoint specifies the point in a scripted run at which one node loses power. The Write field selects one of that
// node's disk writes, counted from the start of the script.
type CrashPoint struct {
	Seed    uint64
	Leader  bool // crash the initial leader instead of a follower
	Write   int  // 0 means no power failure
	Outcome outcome
}

func (p CrashPoint) String() string {
	role := "follower"
	if p.Leader {
		role = "leader"
	}
	return fmt.Sprintf("script %d, %s, write %d (persisted: %v)", p.Seed, role, p.Write, p.Outcome)
}

// Parameters of the scripted run, in which the clients take turns sending requests.
const (
	scriptClients  = 3
	scriptRequests = 63
	scriptDown     = 1500 * time.Millisecond // how long the node is without power
	scriptSnapshot = 12                      // entries between two snapshots
)

// RunPoint runs the script with one power failure, restarts the node, finishes the script and checks all invariants.
// The second result is the number of disk writes that the node made during the script. RunPoint must be called inside
// synctest.Test.
func RunPoint(p CrashPoint) (r *Report, writes int) {
	w := newWorld(Config{Seed: p.Seed, Nodes: 3, Clients: scriptClients, Length: time.Hour, snapshotEvery: scriptSnapshot})
	w.boot()
	target := w.target(p.Leader)
	begun := target.store().written()
	if p.Write > 0 {
		target.losePower(p.Write, p.Outcome, scriptDown)
	}
	ctx, stop := context.WithCancel(context.Background())
	supervised := make(chan struct{})
	go func() {
		defer close(supervised)
		for ctx.Err() == nil {
			for _, n := range w.nodes {
				n.supervise()
			}
			time.Sleep(100 * time.Millisecond)
		}
	}()
	w.script(ctx)
	writes = target.store().written() - begun
	stop()
	<-supervised
	if w.heal() {
		for _, c := range w.clients {
			if !c.closeSession() {
				w.violated("LIVE", "client %d was not served after the script", c.n)
			}
		}
		if w.compareReplicas() {
			w.noSeatInUse()
		}
		w.durable()
	}
	w.shutDown()
	return w.sum(), writes
}

// target returns the leader if its argument is true, and a follower otherwise.
func (w *world) target(leader bool) *node {
	for _, n := range w.nodes {
		if c := n.current(); c != nil && c.Leading() == leader {
			return n
		}
	}
	return w.nodes[0]
}

// script makes the clients check out, renew, check in, restart and close their sessions in turn. Halfway through the
// script, leadership is transferred to another node.
func (w *world) script(ctx context.Context) {
	for i := range scriptRequests {
		c := w.clients[i%len(w.clients)]
		s := c.session
		if s == nil || s.over {
			s = w.scriptSession(c, i)
		}
		switch step := i / len(w.clients) % 7; {
		case step == 2:
			c.renew(ctx, s)
		case step == 3:
			c.checkin(ctx, s, false)
		case step == 4:
			w.mu.Lock()
			clear(s.held)
			s.incarnation++
			s.seq = 0
			w.mu.Unlock()
			c.renew(ctx, s)
		case step == 6:
			c.checkin(ctx, s, true)
		default:
			c.checkout(ctx, s)
		}
		if i == scriptRequests/2 {
			if n := w.target(true).current(); n != nil {
				short, cancel := context.WithTimeout(ctx, 2*time.Second)
				n.TransferLeadership(short, "")
				cancel()
			}
		}
		time.Sleep(150 * time.Millisecond)
	}
}

func (w *world) scriptSession(c *client, i int) *session {
	id := lease.SessionID{byte(i), byte(w.cfg.Seed), 15: byte(c.n + 1)}
	sum := sha256.Sum256(id[:])
	s := newSession(id, lease.SecretDigest(sum[:16]))
	w.mu.Lock()
	defer w.mu.Unlock()
	c.session = s
	return s
}

// noSeatInUse checks that closed sessions hold no leases.
func (w *world) noSeatInUse() {
	w.nodes[0].current().ReadStale(func(ld *lease.Ledger) {
		w.mu.Lock()
		defer w.mu.Unlock()
		open := map[lease.SessionID]bool{}
		for _, c := range w.clients {
			if c.session != nil && c.session.seq > 0 {
				open[c.session.id] = true
			}
		}
		leases, _ := ld.Leases(lease.Filter{}, 0, 1000)
		for _, l := range leases {
			if open[l.Session] {
				w.fail("L7", "lease %d of %s is still held by a session that was closed", l.ID, l.Feature)
			}
		}
	})
}
