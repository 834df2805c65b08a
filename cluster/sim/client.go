package sim

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
)

// client simulates one workstation that runs one session after another. The client's messages are delayed, lost and
// duplicated. Its clock drifts, and its machine sometimes sleeps. Like the SDK, the client measures deadlines from when
// a request was sent, sends one heartbeat for all leases, and retries with the same sequence number. After a crash, it
// either resumes its session with a higher incarnation number, or another job replaces that session.
type client struct {
	w          *world
	n          int
	name       string
	user, host string
	rate       float64

	mu  sync.Mutex // guards rnd, which several of the client's goroutines use
	rnd *rand.Rand

	// Guarded by the world's lock.
	asleepUntil time.Time
	slept       time.Duration
	leader      string
	session     *session
	crashed     []lease.SessionRef // the sessions that the next checkout replaces
}

// session is the state of one client session, which survives restarts of the client's process.
type session struct {
	id          lease.SessionID
	digest      lease.SecretDigest
	incarnation uint64
	seq         uint64
	held        map[lease.ID]*holding
	// returning holds the leases that the application has released. A response that was already in flight must not make
	// the client hold a released lease again. Every check-in request repeats the released leases until the cluster has
	// responded.
	returning map[lease.ID]lease.Ref
	returned  map[lease.ID]bool
	// inSync is true if the client holds exactly the leases that the cluster last listed. While inSync is true, the
	// client can send a batched heartbeat, which does not list its leases.
	inSync bool
	// closing is true once the application is closing the session. A closing client ignores the leases in any later
	// response.
	closing bool
	over    bool // the cluster no longer knows the session
}

func newSession(id lease.SessionID, digest lease.SecretDigest) *session {
	return &session{id: id, digest: digest, incarnation: 1, held: map[lease.ID]*holding{}, returning: map[lease.ID]lease.Ref{}, returned: map[lease.ID]bool{}}
}

// refs returns the held leases, sorted by ID.
func (s *session) refs() (refs []lease.Ref) {
	for _, id := range slices.Sorted(maps.Keys(s.held)) {
		refs = append(refs, s.held[id].Ref)
	}
	return refs
}

type holding struct {
	lease.Lease
	belief lease.Belief
	since  lease.Instant // send time of the first request whose response included the lease
}

func newClient(w *world, i int) *client {
	rnd := stream(w.cfg.Seed, 1000+uint64(i))
	return &client{
		w: w, n: i, name: fmt.Sprintf("c%d", i), rnd: rnd,
		// Some clients have the same user and host, so that they can share seats.
		user: fmt.Sprintf("user%d", i%3), host: fmt.Sprintf("host%d", i%2),
		rate: 1 + (rnd.Float64()*2-1)*0.0008,
	}
}

func (c *client) intn(n int) int { c.mu.Lock(); defer c.mu.Unlock(); return c.rnd.IntN(n) }

func (c *client) chance(percent int) bool { return c.intn(100) < percent }

func (c *client) upTo(d time.Duration) time.Duration { return time.Duration(c.intn(int(d))) }

// now reads the client's clock, which keeps running during sleep. The caller must hold the world's lock.
func (c *client) now() lease.Instant {
	r := c.w.real()
	return lease.Instant(float64(r) * c.rate)
}

// awake blocks while the machine is asleep, then reports whether ctx is still active.
func (c *client) awake(ctx context.Context) bool {
	for {
		c.w.mu.Lock()
		d := time.Until(c.asleepUntil)
		c.w.mu.Unlock()
		if d <= 0 {
			return ctx.Err() == nil
		}
		time.Sleep(d)
	}
}

func (c *client) pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
		return false
	}
	return c.awake(ctx)
}

// run runs one session after another until ctx is done.
func (c *client) run(ctx context.Context) {
	for c.pause(ctx, c.upTo(3*time.Second)) {
		var id lease.SessionID
		for i := range id {
			id[i] = byte(c.intn(256))
		}
		id[15] = byte(c.n + 1)
		sum := sha256.Sum256(id[:])
		s := newSession(id, lease.SecretDigest(sum[:16]))
		c.w.mu.Lock()
		c.session = s
		c.w.mu.Unlock()
		for c.incarnation(ctx, s) {
		}
	}
}

// incarnation simulates one run of the application's process. The result is true if the application
// crashed and will restart with the session from its state file.
func (c *client) incarnation(ctx context.Context, s *session) (again bool) {
	run, stop := context.WithCancel(ctx)
	var beat sync.WaitGroup
	beat.Go(func() { c.heartbeats(run, s) })
	defer beat.Wait()
	defer stop()
	for range 3 + c.intn(12) {
		if !c.pause(run, c.upTo(6*time.Second)) || c.gone(s) {
			return false
		}
		if c.w.cfg.Ruled && c.chance(50) {
			c.ruledAction(run, s)
			continue
		}
		switch p := c.intn(100); {
		case p < 55:
			c.checkout(run, s)
		case p < 75:
			c.checkin(run, s, false)
		case p < 80:
			c.sleep(s)
		case p < 88:
			c.w.mu.Lock()
			c.w.note("%s crashes and restarts", c.name)
			clear(s.held)
			s.incarnation++
			s.seq = 0
			c.w.mu.Unlock()
			return c.pause(ctx, c.upTo(10*time.Second))
		case p < 91:
			c.w.mu.Lock()
			c.w.note("%s crashes permanently", c.name)
			clear(s.held)
			if p < 90 && len(c.crashed) < lease.MaxReplaced { // the next job finds the state file
				c.crashed = append(slices.Clip(c.crashed), s.ref(0))
			}
			c.w.mu.Unlock()
			return false
		case p < 95:
			c.checkin(run, s, true)
			return false
		}
	}
	c.checkin(run, s, true)
	return false
}

func (c *client) gone(s *session) bool { c.w.mu.Lock(); defer c.w.mu.Unlock(); return s.over }

// sleep suspends the machine.
func (c *client) sleep(s *session) {
	d := c.upTo(60 * time.Second)
	c.w.mu.Lock()
	c.w.note("%s sleeps for %v", c.name, d)
	c.asleepUntil = time.Now().Add(d)
	c.w.mu.Unlock()
	time.Sleep(d)
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	c.slept += d
	for _, h := range s.held { // the application checks its leases after waking up
		c.w.checkExclusive(c, h)
	}
}

// heartbeats renews the session until ctx is done. After a restart, the first heartbeat takes over the leases that the
// session held before.
func (c *client) heartbeats(ctx context.Context, s *session) {
	for {
		every := usual.Lifespan / lease.HeartbeatFraction
		if d, ok := c.renewBatched(ctx, s); ok {
			every = d
		} else if r, ok := c.renew(ctx, s); ok && r.Session.Heartbeat > 0 {
			every = r.Session.Heartbeat
		} else if !ok {
			every = quick.Lifespan / lease.HeartbeatFraction / 2
		}
		if c.gone(s) || !c.pause(ctx, every*9/10+c.upTo(every/10)) {
			return
		}
	}
}

func (c *client) renew(ctx context.Context, s *session) (lease.Reply, bool) {
	c.w.mu.Lock()
	cmd := lease.Renew{Session: s.ref(0), Held: s.refs()}
	s.inSync = false
	fresh := s.seq == 0 && s.incarnation == 1
	sent := c.now()
	c.w.mu.Unlock()
	if fresh {
		return lease.Reply{}, false // the session has not been opened yet
	}
	a, err := c.call(ctx, func() lease.Command { return cmd })
	if err != nil {
		return lease.Reply{}, false
	}
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	if cmd.Session.Incarnation != s.incarnation {
		return lease.Reply{}, false // the response is for an earlier process of this session
	}
	if r := a.Reply.Refusal; r != nil {
		c.refused(s, r)
		return lease.Reply{}, false
	}
	for _, l := range a.Reply.Leases {
		c.confirm(s, l, sent)
	}
	s.inSync = true
	for _, x := range a.Reply.Lost {
		if h := s.held[x.ID]; h != nil {
			h.belief.End()
			delete(s.held, x.ID)
		}
	}
	return *a.Reply, true
}

// refused updates the session after the cluster has refused a request. The caller must hold the world's lock.
func (c *client) refused(s *session, r *lease.Refusal) {
	switch r.Reason {
	case lease.SessionUnknown:
		s.over = true
		clear(s.held)
	case lease.Fenced, lease.StaleRequest, lease.Forbidden:
		c.w.fail("I2", "%s was refused although its process (number %d) is the newest one of the session: %v", c.name, s.incarnation, r)
	}
}

// confirm records a lease from a response. The caller must hold the world's lock.
func (c *client) confirm(s *session, l lease.Lease, sent lease.Instant) {
	if _, under := s.returning[l.ID]; under || s.returned[l.ID] || s.closing {
		return
	}
	if l.State == lease.Borrowed { // a borrowed lease is tracked by its borrow token
		if h := s.held[l.ID]; h != nil && !c.w.hasToken(l.Ref) {
			c.w.take(c, &h.belief, l, sent)
		}
		delete(s.held, l.ID)
		return
	}
	if c.w.hasToken(l.Ref) {
		return // the response predates the borrow, so the session no longer holds the lease
	}
	h := s.held[l.ID]
	if h == nil {
		h = &holding{since: sent}
		s.held[l.ID] = h
	}
	h.Lease = l
	h.belief.Confirm(sent, l.Remaining, l.Grace)
	c.w.checkExclusive(c, h)
}

func (s *session) ref(seq uint64) lease.SessionRef {
	return lease.SessionRef{ID: s.id, Digest: s.digest, Incarnation: s.incarnation, Seq: seq}
}

func (c *client) checkout(ctx context.Context, s *session) {
	features := []string{"cad", "mesh", "shared", "solver"}
	cmd := lease.Checkout{
		Tenant: lease.DefaultTenant, Principal: c.principal(s.id),
		Items: []lease.Item{{Feature: features[c.intn(4)], Count: 1}},
	}
	if cmd.Items[0].Feature == "solver" {
		cmd.Items[0].Count = 2 // always use the same count, so that a repeated checkout matches the held lease
	}
	if c.chance(15) {
		other := features[(c.intn(3)+1+slices.Index(features, cmd.Items[0].Feature))%4]
		it := lease.Item{Feature: other, Count: 1}
		if other == "solver" {
			it.Count = 2
		}
		cmd.Items = append(cmd.Items, it)
	}
	c.w.mu.Lock()
	s.seq++
	cmd.Session = s.ref(s.seq)
	cmd.Replaces = c.crashed
	c.w.mu.Unlock()
	var sent lease.Instant
	a, err := c.call(ctx, func() lease.Command {
		c.w.mu.Lock()
		defer c.w.mu.Unlock()
		sent = c.now()
		return cmd
	})
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	switch {
	case err != nil || cmd.Session.Incarnation != s.incarnation:
		s.inSync = false
		return // the outcome is unknown until the next heartbeat
	case a.Reply.Refusal != nil:
		c.refused(s, a.Reply.Refusal)
		return
	case a.Reply.Replaced:
		c.crashed = nil
	}
	for _, l := range a.Reply.Leases {
		c.confirm(s, l, sent)
	}
}

// checkin releases one lease or, if the end argument is true, releases all leases and closes the
// session. The application stops using a seat before it sends the check-in.
func (c *client) checkin(ctx context.Context, s *session, end bool) {
	c.w.mu.Lock()
	s.closing = s.closing || end
	give := s.refs()
	if !end {
		give = give[:min(1, len(give))]
	}
	for _, r := range give {
		s.held[r.ID].belief.End()
		delete(s.held, r.ID)
		s.returning[r.ID] = r
	}
	if len(s.returning) == 0 && !end || s.seq == 0 {
		c.w.mu.Unlock()
		return
	}
	s.seq++
	cmd := lease.CheckIn{Session: s.ref(s.seq), Close: end}
	for _, id := range slices.Sorted(maps.Keys(s.returning)) {
		cmd.Refs = append(cmd.Refs, s.returning[id])
	}
	c.w.mu.Unlock()
	a, err := c.call(ctx, func() lease.Command { return cmd })
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	if err == nil {
		if a.Reply.Refusal != nil && a.Reply.Refusal.Reason == lease.SessionUnknown {
			s.over = true
		}
		for _, r := range cmd.Refs {
			delete(s.returning, r.ID)
			s.returned[r.ID] = true
		}
	}
	if end {
		s.over = true
	}
}

// closeSession closes the client's last session after all faults are undone, and reports whether that succeeded in
// time.
func (c *client) closeSession() bool {
	ctx, cancel := context.WithTimeout(context.Background(), closeWithin)
	defer cancel()
	c.w.mu.Lock()
	c.asleepUntil = time.Time{}
	s := c.session
	if s == nil || s.seq == 0 {
		c.w.mu.Unlock()
		return true
	}
	clear(s.held)
	s.seq++
	cmd := lease.CheckIn{Session: s.ref(s.seq), Close: true}
	c.w.mu.Unlock()
	for ctx.Err() == nil { // call may give up at random, so retry until the deadline
		if _, err := c.call(ctx, func() lease.Command { return cmd }); err == nil {
			return true
		}
	}
	return false
}

var errAbandoned = errors.New("gave up: the outcome is unknown")

// maxTries is how many times a client attempts a request before it gives up.
const maxTries = 12

// call sends a request until it gets a definite response, the client gives up, or ctx is done. Every attempt uses
// the same session and sequence number.
func (c *client) call(ctx context.Context, request func() lease.Command) (cluster.Applied, error) {
	backoff := 50 * time.Millisecond
	for range maxTries {
		a, err := c.send(ctx, request())
		if !c.awake(ctx) {
			return a, errAbandoned
		}
		if err == nil {
			return a, nil
		}
		backoff = min(2*backoff, 2*time.Second)
		var other *cluster.NotLeaderError
		c.w.mu.Lock()
		c.leader = ""
		if errors.As(err, &other) && other.Leader.APIAddress != "" {
			c.leader = other.Leader.APIAddress
			backoff = 50 * time.Millisecond
		}
		c.w.mu.Unlock()
		if c.chance(3) || !c.pause(ctx, c.upTo(backoff)) {
			break
		}
	}
	return cluster.Applied{}, errAbandoned
}

// requestTimeout is how long a client waits for one response.
const requestTimeout = 3 * time.Second

// maxDuplicateDelay is how much later than the original a duplicate request may arrive.
const maxDuplicateDelay = 20 * time.Second

type answer struct {
	applied cluster.Applied
	err     error
}

// send makes one attempt, and sometimes also sends a delayed duplicate.
func (c *client) send(ctx context.Context, cmd lease.Command) (cluster.Applied, error) {
	c.w.mu.Lock()
	to := c.leader
	c.w.mu.Unlock()
	target := c.w.nodes[c.intn(len(c.w.nodes))]
	for _, n := range c.w.nodes {
		if n.name == to {
			target = n
		}
	}
	answers := make(chan answer, 1)
	go c.deliver(target, cmd, answers)
	if c.chance(4) {
		late := c.upTo(maxDuplicateDelay)
		again := c.w.nodes[c.intn(len(c.w.nodes))]
		go func() {
			time.Sleep(late)
			c.deliver(again, cmd, make(chan answer, 1))
		}()
	}
	select {
	case a := <-answers:
		return a.applied, a.err
	case <-time.After(requestTimeout):
		return cluster.Applied{}, errAbandoned
	case <-ctx.Done():
		return cluster.Applied{}, ctx.Err()
	}
}

// deliver carries one copy of a request to a node, and carries the response back.
func (c *client) deliver(n *node, cmd lease.Command, answers chan<- answer) {
	if !c.w.net.pass(c.name, n.name) {
		return
	}
	if x, ok := cmd.(lease.Checkout); ok {
		// Tag each copy of the request so that the monitor can find it in the log. No license rule reads InstanceID, so
		// the tag does not affect the result.
		x.InstanceID = c.w.mark()
		cmd = x
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*requestTimeout)
	defer cancel()
	a, err := n.propose(ctx, cmd)
	c.w.answered(cmd, a, err)
	if c.w.net.pass(n.name, c.name) {
		answers <- answer{a, err}
	}
}
