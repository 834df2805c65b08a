package admission

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/seatkeeper/seatkeeper/rpc/metrics"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// askingShare is the part of the room for all tenants that asking and reading may
	// fill; the rest stays free for keeping.
	askingShare = 0.75
	// queueFactor is how many requests of a tenant may wait for each that it may have in flight: two
	// rounds pass well within the wait. Keeping ones may be four rounds: a fleet's heartbeats come
	// in bursts, and to be late is better than to be lost.
	queueFactor     = 2
	keepQueueFactor = 4
	// readTurn lets one waiting read go before the checkouts every so many turns, so that
	// it does not wait for ever.
	readTurn = 8
	// usualEntry is what a log entry takes where all nodes are near, at most. Where it takes longer,
	// because nodes are far apart or their disks are slow, as many more requests are let in beside a
	// quiet tenant, up to in_flight_shared: they wait for those and for no processor, and no more of
	// them is done in a second.
	usualEntry = 2 * time.Millisecond
	// UnknownTenants is the room of all tenants that nobody knows; no tenant is called so.
	UnknownTenants = ""
	// maxTurnedAway bounds the tenants whose turned-away requests are counted one by one: some MiB.
	maxTurnedAway = 4096
)

// Gate bounds the requests in flight: per tenant, per client in it, and altogether.
// What finds no room waits in a line, where the clients of a tenant take turns. Work per
// request is O(1) but for a full line, which is looked through; memory is O(requests in
// flight).
type Gate struct {
	limits  atomic.Pointer[Limits] // changed by set
	wait    time.Duration          // how long somebody stands in the line
	metrics *metrics.API
	queued  [classes]prometheus.Gauge
	// entryTime is how long the quickest of the last log entries took; 0: not known.
	entryTime func() time.Duration

	mu      sync.Mutex
	all     int // inside and waiting
	tenants map[string]*room
	active  activity[string]
	// penalties are those of tenants, strange those of strangers: what these fill, others do
	// not miss.
	penalties, unknownPenalties penalties
	// refusals counts what was refused, by tenant.
	refusals map[string]uint64
}

// room is what one tenant has. It lives while somebody is in it.
type room struct {
	tenant string
	users  int // inside and waiting
	asks   int // of these ask or read
	inside [2]int
	lines  [classes]line
	turns  int // given to asking or reading
	// by client; keeping ones are not counted
	of      map[Client]share
	clients activity[Client]
	// resting are places that stay empty for a while, by the client that had them; see rest.
	resting []Client
}

// share is what one client has of a room.
type share struct{ users, inside int }

// New makes a gate in whose lines requests stand for wait at most.
func New(limits Limits, wait time.Duration, entryTime func() time.Duration, m *metrics.API) *Gate {
	a := &Gate{wait: wait, entryTime: entryTime, metrics: m, tenants: make(map[string]*room),
		refusals:         make(map[string]uint64),
		penalties:        penalties{maxHeld: maxHeld, max: maxPenalties},
		unknownPenalties: penalties{maxHeld: maxHeld / strangersPart, max: maxPenalties / strangersPart}}
	a.limits.Store(&limits)
	for c, name := range classNames {
		a.queued[c] = m.Queued.WithLabelValues(name)
	}
	return a
}

// SetLimits changes the limits. Lower ones end nothing that is inside or waits.
func (a *Gate) SetLimits(limits Limits) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.limits.Store(&limits)
	for _, r := range a.tenants {
		a.letWaitersIn(r)
	}
}

// nodeLimit is how many requests of all tenants leave room for one more of a class.
func (a *Gate) nodeLimit(c Class) int {
	all := a.limits.Load().MaxInFlight
	if c == Keeping {
		return all
	}
	return int(float64(all) * askingShare)
}

// clientIsFull says that a client has as much as it may in a room. Where its tenant has room to spare
// nobody misses it.
func (a *Gate) clientIsFull(r *room, c Client) bool {
	return r.of[c].users >= a.limits.Load().ClientInFlight && r.asks >= a.threshold(r)
}

// enterOrQueue gives room at once (nil, ""), a place in the line, or the limit that is reached. wake is
// called, under the lock, when the place in the line ends.
func (a *Gate) enterOrQueue(t *Ticket, wake func()) (w *waiter, limit string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.all >= a.nodeLimit(t.Class) {
		return nil, "node"
	}
	r := a.roomOf(t.Tenant)
	if t.Class != Keeping && a.clientIsFull(r, t.client) {
		a.dropIfEmpty(r)
		return nil, "client"
	}
	r.markActive(t)
	side := t.Class.side()
	if a.fits(r, t) {
		a.countPresent(r, t, 1)
		a.countInside(r, t, 1)
		a.forgive(t)
		t.room = r
		return nil, ""
	}
	most := queueFactor * a.threshold(r)
	if side == 1 {
		most = keepQueueFactor * a.threshold(r)
	}
	if r.waiting(side) >= most && !a.makePlace(r, t) {
		a.dropIfEmpty(r)
		return nil, "tenant"
	}
	w = &waiter{ticket: t, wake: wake}
	r.lines[t.Class].push(t.client, w)
	a.queued[t.Class].Inc()
	a.countPresent(r, t, 1)
	a.letWaitersIn(r)
	return w, ""
}

func (r *room) waiting(side int) int {
	if side == 1 {
		return r.lines[Keeping].n
	}
	return r.lines[Asking].n + r.lines[Reading].n
}

// makePlace lets a newcomer into a full line in the place of somebody who can better do
// without: the newest request of the client that has most there, a read, or a client that
// was refused less often. So nobody is refused for ever while others come and go.
func (a *Gate) makePlace(r *room, t *Ticket) bool {
	l := &r.lines[t.Class]
	w := l.lastOfLongest(len(l.waiters(t.client)) + 2)
	if w == nil && t.Class == Asking {
		w = r.lines[Reading].lastOfLongest(1)
	}
	if w == nil {
		w = l.leastRefused(t.refused)
	}
	if w == nil {
		return false
	}
	w.state = pushedOut
	a.drop(r, w)
	w.wake()
	return true
}

// threshold is how many of a side a tenant may have in flight, whoever else is there: all of them are
// served, at once or in turn.
func (a *Gate) threshold(r *room) int {
	if r.tenant == UnknownTenants {
		return a.limits.Load().InFlightStrangers
	}
	return a.limits.Load().of(r.tenant)
}

// allowed is how many of a side a tenant may have inside now.
func (a *Gate) allowed(r *room, side int) int {
	most := a.threshold(r)
	switch {
	case r.tenant == UnknownTenants, !a.active.shared():
		return most
	case side == Asking.side() && a.active.besideQuiet(r.tenant):
		return min(most, a.besideQuiet()-len(r.resting))
	}
	return min(most, a.limits.Load().InFlightShared)
}

// besideQuiet is how many may ask or read at once beside somebody quiet.
func (a *Gate) besideQuiet() int {
	limits := a.limits.Load()
	longer := max(1, int(a.entryTime()/usualEntry))
	return min(limits.InFlightBesideQuiet*longer, limits.InFlightShared)
}

// fits says that there is a place inside for a newcomer, and nobody who was there before it.
func (a *Gate) fits(r *room, t *Ticket) bool {
	side := t.Class.side()
	return r.inside[side] < a.allowed(r, side) && r.waiting(side) == 0 && (side != Asking.side() || a.mayEnter(r, t.client))
}

// mayEnter says that a client may have one more that asks or reads inside: beside a quiet client
// of its tenant, one that is not has no more than a tenant beside a quiet tenant.
func (a *Gate) mayEnter(r *room, c Client) bool {
	return r.clients.isQuiet(c) || !r.clients.besideQuiet(c) || r.of[c].inside+r.rests(c) < a.besideQuiet()
}

// markActive notes that a client of the room asks.
func (r *room) markActive(t *Ticket) {
	if t.Class != Keeping {
		r.clients.markActive(time.Now(), t.client)
	}
}

// countPresent adds n requests of the ticket's client to the room and the node.
func (a *Gate) countPresent(r *room, t *Ticket, n int) {
	a.all += n
	r.users += n
	if t.Class != Keeping {
		of := r.of[t.client]
		if of.users += n; of.users == 0 {
			delete(r.of, t.client)
		} else {
			r.of[t.client] = of
		}
		r.asks += n
		a.active.asking(r.tenant, r.asks)
		r.clients.asking(t.client, of.users)
	}
	a.dropIfEmpty(r)
}

// countInside notes that n of those that are counted go in.
func (a *Gate) countInside(r *room, t *Ticket, n int) {
	r.inside[t.Class.side()] += n
	if t.Class == Keeping {
		return
	}
	if n > 0 {
		t.came = time.Now()
	}
	if of, here := r.of[t.client]; here {
		of.inside += n
		r.of[t.client] = of
	}
}

// dropIfEmpty forgets a room that nobody is in.
func (a *Gate) dropIfEmpty(r *room) {
	if r.users == 0 {
		delete(a.tenants, r.tenant)
	}
}

// letWaitersIn lets in who is next while there is room.
func (a *Gate) letWaitersIn(r *room) {
	now := time.Now()
	a.active.advance(now)
	r.clients.advance(now)
	for side := range r.inside {
		for r.inside[side] < a.allowed(r, side) && r.waiting(side) > 0 {
			w := a.nextWaiter(r, side)
			if w == nil {
				break // who waits has to wait for its own
			}
			a.queued[w.ticket.Class].Dec()
			a.countInside(r, w.ticket, 1)
			w.state = admitted
			w.ticket.room = r
			a.forgive(w.ticket)
			w.wake()
		}
	}
}

// nextWaiter takes the one whose turn it is out of the lines of a side, nil if none of those who
// wait may go in.
func (a *Gate) nextWaiter(r *room, side int) *waiter {
	if side == Keeping.side() {
		return r.lines[Keeping].pop(func(Client) bool { return true })
	}
	r.turns++
	first, second := Asking, Reading
	if r.turns%readTurn == 0 {
		first, second = Reading, Asking
	}
	may := func(c Client) bool { return a.mayEnter(r, c) }
	if w := r.lines[first].pop(may); w != nil {
		return w
	}
	return r.lines[second].pop(may)
}

// outcome says how the wait ended, and takes out who still waits.
func (a *Gate) outcome(t *Ticket, w *waiter) waitState {
	a.mu.Lock()
	defer a.mu.Unlock()
	if w.state == inLine {
		a.drop(a.tenants[t.Tenant], w)
	}
	return w.state
}

// drop takes a waiter out of its line.
func (a *Gate) drop(r *room, w *waiter) {
	t := w.ticket
	r.lines[t.Class].remove(t.client, w)
	a.queued[t.Class].Dec()
	a.countPresent(r, t, -1)
}

// roomOf finds or opens the room of a tenant, and notes that the tenant is active. Unknown tenants
// never are: an invented name takes nothing from others.
func (a *Gate) roomOf(tenant string) *room {
	if tenant != UnknownTenants {
		a.active.markActive(time.Now(), tenant)
		a.metrics.Tenants.Set(float64(len(a.active.of)))
	}
	r := a.tenants[tenant]
	if r == nil {
		r = &room{tenant: tenant, of: make(map[Client]share)}
		a.tenants[tenant] = r
	}
	return r
}

// InFlight is how many requests are inside, wait in a line or are held back.
func (a *Gate) InFlight() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.all + a.penalties.held + a.unknownPenalties.held
}

// Traffic is what a tenant has in admission now, and was refused.
func (a *Gate) Traffic(tenant string) *pb.TenantTraffic {
	a.mu.Lock()
	defer a.mu.Unlock()
	t := &pb.TenantTraffic{Overloaded: a.refusals[tenant]}
	if r := a.tenants[tenant]; r != nil {
		t.InFlight, t.InFlightKeep = uint32(r.inside[0]), uint32(r.inside[1])
		t.Waiting = uint32(r.waiting(0) + r.waiting(1))
	}
	return t
}
