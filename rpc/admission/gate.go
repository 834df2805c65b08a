package admission

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/seatkeeper/seatkeeper/rpc/metrics"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

const (
	// Checkouts and reads may use only the fraction askingShare of the node's limit on concurrent requests. The
	// remaining capacity is reserved for renewals.
	askingShare = 0.75
	// A tenant's admission queue holds queueFactor times as many requests as the tenant may run at once. The queue is
	// short enough to drain well before its requests time out. The queue for renewals uses keepQueueFactor instead. The
	// renewal queue is longer because heartbeats arrive in bursts, and a late heartbeat is better than a refused one.
	queueFactor     = 2
	keepQueueFactor = 4
	// readInterval prevents reads from starving. A queued read goes ahead of the queued checkouts once in every
	// readInterval admissions.
	readInterval = 8
	// localCommitTime is the longest time that a Raft commit should take when all nodes are close together. Distant
	// nodes or slow disks make commits take longer. When commits are slower, the limit in_flight_beside_quiet is raised
	// in proportion, but not above in_flight_shared. Raising the limit adds no CPU load, because the additional
	// requests mostly wait for I/O.
	localCommitTime = 2 * time.Millisecond
	// UnknownTenants is the tenant name that admission control uses for all requests of unknown tenants. No real tenant
	// has this name.
	UnknownTenants = ""
	// maxRefusalCounters limits how many tenants have a counter of refused requests. The counters use a few MiB at
	// most.
	maxRefusalCounters = 4096
)

// Gate limits the requests in flight per tenant, per client and in total. A request that cannot run yet waits in its
// tenant's queue, which serves clients round-robin. Admitting a request takes constant time, unless the queue is full
// and has to be scanned. Memory use is proportional to the requests in flight.
type Gate struct {
	limits  atomic.Pointer[Limits] // replaced by SetLimits
	wait    time.Duration          // maximum time in the admission queue
	metrics *metrics.API
	queued  [wire.Classes]prometheus.Gauge
	// entryTime returns the shortest commit time among recent log entries, or 0 if that is unknown.
	entryTime func() time.Duration

	mu      sync.Mutex
	all     int // running and queued requests of all tenants
	tenants map[string]*bucket
	active  activity[string]
	// slotless counts each tenant's requests that run without a slot, and allSlotless is their total. The fields above
	// do not include these requests.
	slotless    map[string]int
	allSlotless int
	// Refused clients of unknown tenants are tracked in a separate table, so that they cannot crowd out the clients of
	// real tenants.
	penalties, unknownPenalties penalties
	// refusals counts the refused requests of each tenant.
	refusals map[string]uint64
}

// bucket is the admission state of one tenant. A bucket exists only while its tenant has running or queued requests.
type bucket struct {
	tenant   string
	requests int // running and queued requests
	asks     int // running and queued checkouts and reads
	running  [2]int
	queues   [wire.Classes]fairQueue
	turns    int // admissions from the checkout and read queues; see readInterval
	// of counts each client's checkouts and reads. Renewals are not counted.
	of      map[Client]clientUsage
	clients activity[Client]
	// throttled lists the concurrency slots that are temporarily kept empty (see throttle). Each element names the
	// client that last used the slot.
	throttled []Client
	// lastCheckout is how long the last checkout has held its slot.
	lastCheckout time.Duration
}

// clientUsage counts one client's checkouts and reads. requests includes both running and queued ones.
type clientUsage struct{ requests, running int }

// New creates a gate. The wait argument limits how long a request stays in its admission queue.
func New(limits Limits, wait time.Duration, entryTime func() time.Duration, m *metrics.API) *Gate {
	a := &Gate{wait: wait, entryTime: entryTime, metrics: m, tenants: make(map[string]*bucket),
		slotless:         make(map[string]int),
		refusals:         make(map[string]uint64),
		penalties:        penalties{maxHeld: maxHeld, max: maxPenalties},
		unknownPenalties: penalties{maxHeld: maxHeld / unknownTenantDivisor, max: maxPenalties / unknownTenantDivisor}}
	a.limits.Store(&limits)
	for c := range wire.Classes {
		a.queued[c] = m.Queued.WithLabelValues(c.String())
	}
	return a
}

// SetLimits changes the limits. Lowering a limit does not cancel requests that are already running or queued.
func (a *Gate) SetLimits(limits Limits) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.limits.Store(&limits)
	for _, r := range a.tenants {
		a.letWaitersIn(r)
	}
}

// slotGroupOf returns the index of the concurrency limit that applies to a class of requests. Checkouts and reads share
// one limit. Renewals have a separate limit, so that slow checkouts cannot delay heartbeats.
func slotGroupOf(c wire.Class) int {
	if c == wire.Keeping {
		return 1
	}
	return 0
}

// nodeLimit returns the node-wide in-flight limit for requests of the given class.
func (a *Gate) nodeLimit(c wire.Class) int {
	all := a.limits.Load().MaxInFlight
	if c == wire.Keeping {
		return all
	}
	return int(float64(all) * askingShare)
}

// clientIsFull reports whether a client has reached its in-flight limit. The per-client limit applies only while the
// whole tenant is at its limit. Until then, a busy client takes no capacity from other clients.
func (a *Gate) clientIsFull(r *bucket, c Client) bool {
	return r.of[c].requests >= a.limits.Load().ClientInFlight && r.asks >= a.threshold(r)
}

// enterOrQueue admits a request, queues it or refuses it. If the request is queued, enterOrQueue returns the queue
// entry. If the request is refused, enterOrQueue returns the name of the limit that was reached. If the request is
// admitted, both results are empty. The wake callback runs with the lock held when the request leaves the queue.
func (a *Gate) enterOrQueue(pass *Pass, wake func()) (w *waiter, limit string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.all >= a.nodeLimit(pass.Class) {
		return nil, "node"
	}
	r := a.bucketOf(pass.Tenant)
	if pass.Class != wire.Keeping && a.clientIsFull(r, pass.client) {
		a.dropIfEmpty(r)
		return nil, "client"
	}
	if a.mustGiveWay(r, pass) {
		return nil, "tenant"
	}
	r.markActive(pass)
	slotGroup := slotGroupOf(pass.Class)
	if a.fits(r, pass) {
		a.countPresent(r, pass, 1)
		a.countRunning(r, pass, 1)
		a.clearPenalty(pass)
		pass.bucket = r
		return nil, ""
	}
	most := queueFactor * a.threshold(r)
	if slotGroup == 1 {
		most = keepQueueFactor * a.threshold(r)
	}
	if r.waiting(slotGroup) >= most && !a.evictFor(r, pass) {
		a.dropIfEmpty(r)
		return nil, "tenant"
	}
	w = &waiter{pass: pass, wake: wake}
	r.queues[pass.Class].push(pass.client, w)
	a.queued[pass.Class].Inc()
	a.countPresent(r, pass, 1)
	a.letWaitersIn(r)
	return w, ""
}

func (r *bucket) waiting(slotGroup int) int {
	if slotGroup == 1 {
		return r.queues[wire.Keeping].n
	}
	return r.queues[wire.Asking].n + r.queues[wire.Reading].n
}

// evictFor makes space for a request in a full queue and reports whether it succeeded. The first choice is to evict the
// newest request of the client that has the most queued requests. If the clients have about equally many queued
// requests, a new checkout may evict a read. As a last resort, the new request evicts one from a client that has been
// refused less often, so that no client is refused forever.
func (a *Gate) evictFor(r *bucket, pass *Pass) bool {
	l := &r.queues[pass.Class]
	w := l.lastOfLongest(len(l.waiters(pass.client)) + 2)
	if w == nil && pass.Class == wire.Asking {
		w = r.queues[wire.Reading].lastOfLongest(1)
	}
	if w == nil {
		w = l.leastRefused(pass.refused)
	}
	if w == nil {
		return false
	}
	w.state = evicted
	a.drop(r, w)
	w.wake()
	return true
}

// threshold returns a tenant's limit on requests in flight. The limit applies once to renewals, and once to checkouts
// and reads together. Requests within the limit are always served, immediately or after queuing, whatever other tenants
// do.
func (a *Gate) threshold(r *bucket) int {
	if r.tenant == UnknownTenants {
		return a.limits.Load().InFlightStrangers
	}
	return a.limits.Load().of(r.tenant)
}

// allowed returns how many requests a tenant may run at once, given the current activity of other tenants. Renewals are
// counted separately from checkouts and reads.
func (a *Gate) allowed(r *bucket, slotGroup int) int {
	most := a.threshold(r)
	switch {
	case r.tenant == UnknownTenants, !a.active.shared():
		return most
	case slotGroup == slotGroupOf(wire.Asking) && a.active.besideQuiet(r.tenant):
		return min(most, a.besideQuiet()-len(r.throttled))
	}
	return min(most, a.limits.Load().InFlightShared)
}

// besideQuiet returns how many checkouts and reads a busy tenant or client may run at once while a lightly loaded one
// is active.
func (a *Gate) besideQuiet() int {
	limits := a.limits.Load()
	longer := max(1, int(a.entryTime()/localCommitTime))
	return min(limits.InFlightBesideQuiet*longer, limits.InFlightShared)
}

// fits reports whether a new request can run immediately, which requires a free slot and an empty queue.
func (a *Gate) fits(r *bucket, pass *Pass) bool {
	slotGroup := slotGroupOf(pass.Class)
	slotIsFree := r.running[slotGroup] < a.allowed(r, slotGroup) && r.waiting(slotGroup) == 0
	return slotIsFree && (slotGroup != slotGroupOf(wire.Asking) || a.mayEnter(r, pass.client))
}

// mayEnter reports whether a client may run one more checkout or read. While a lightly loaded client of the same tenant
// is active, a busy client may run only InFlightBesideQuiet requests at once.
func (a *Gate) mayEnter(r *bucket, c Client) bool {
	return r.clients.isQuiet(c) || !r.clients.besideQuiet(c) || r.of[c].running+r.throttledSlots(c) < a.besideQuiet()
}

func (r *bucket) markActive(pass *Pass) {
	if pass.Class != wire.Keeping {
		r.clients.markActive(time.Now(), pass.client)
	}
}

// countPresent adds n to the counts of running and queued requests for the pass's client, its tenant and the node.
func (a *Gate) countPresent(r *bucket, pass *Pass, n int) {
	a.all += n
	r.requests += n
	if pass.Class != wire.Keeping {
		of := r.of[pass.client]
		of.requests += n
		if of.requests == 0 {
			delete(r.of, pass.client)
		} else {
			r.of[pass.client] = of
		}
		r.asks += n
		a.active.asking(r.tenant, r.asks)
		r.clients.asking(pass.client, of.requests)
	}
	a.dropIfEmpty(r)
}

// countRunning adds n to the counts of running requests for the pass's client and tenant.
func (a *Gate) countRunning(r *bucket, pass *Pass, n int) {
	r.running[slotGroupOf(pass.Class)] += n
	if pass.Class == wire.Keeping {
		return
	}
	if n > 0 {
		pass.admittedAt = time.Now()
	}
	if of, here := r.of[pass.client]; here {
		of.running += n
		r.of[pass.client] = of
	}
}

func (a *Gate) dropIfEmpty(r *bucket) {
	if r.requests == 0 {
		delete(a.tenants, r.tenant)
	}
}

// letWaitersIn admits queued requests while the tenant has free slots.
func (a *Gate) letWaitersIn(r *bucket) {
	now := time.Now()
	a.active.advance(now)
	r.clients.advance(now)
	for slotGroup := range r.running {
		for r.running[slotGroup] < a.allowed(r, slotGroup) && r.waiting(slotGroup) > 0 {
			w := a.nextWaiter(r, slotGroup)
			if w == nil {
				break // every queued client is at its own limit
			}
			a.queued[w.pass.Class].Dec()
			a.countRunning(r, w.pass, 1)
			w.state = admitted
			w.pass.bucket = r
			a.clearPenalty(w.pass)
			w.wake()
		}
	}
}

// nextWaiter removes and returns the next queued request. slotGroup selects either the renewals or the checkouts and
// reads. It returns nil if no queued request may run.
func (a *Gate) nextWaiter(r *bucket, slotGroup int) *waiter {
	if slotGroup == slotGroupOf(wire.Keeping) {
		return r.queues[wire.Keeping].pop(func(Client) bool { return true })
	}
	r.turns++
	first, second := wire.Asking, wire.Reading
	if r.turns%readInterval == 0 {
		first, second = wire.Reading, wire.Asking
	}
	may := func(c Client) bool { return a.mayEnter(r, c) }
	if w := r.queues[first].pop(may); w != nil {
		return w
	}
	return r.queues[second].pop(may)
}

// outcome reports whether a queued request was admitted, was evicted, or is still waiting. If the request is still
// queued, outcome removes it from the queue.
func (a *Gate) outcome(pass *Pass, w *waiter) waitState {
	a.mu.Lock()
	defer a.mu.Unlock()
	if w.state == inQueue {
		a.drop(a.tenants[pass.Tenant], w)
	}
	return w.state
}

func (a *Gate) drop(r *bucket, w *waiter) {
	pass := w.pass
	r.queues[pass.Class].remove(pass.client, w)
	a.queued[pass.Class].Dec()
	a.countPresent(r, pass, -1)
}

// bucketOf returns a tenant's bucket, creating it if necessary, and marks the tenant as active. Unknown tenants never
// count as active, so a caller cannot slow down real tenants by inventing a tenant name.
func (a *Gate) bucketOf(tenant string) *bucket {
	if tenant != UnknownTenants {
		a.active.markActive(time.Now(), tenant)
		a.metrics.Tenants.Set(float64(len(a.active.of)))
	}
	r := a.tenants[tenant]
	if r == nil {
		r = &bucket{tenant: tenant, of: make(map[Client]clientUsage)}
		a.tenants[tenant] = r
	}
	return r
}

// InFlight returns the number of requests that are running, queued or held back.
func (a *Gate) InFlight() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.all + a.allSlotless + a.penalties.held + a.unknownPenalties.held
}

// Traffic returns how many of a tenant's requests are running or queued, and how many have been refused.
func (a *Gate) Traffic(tenant string) *pb.TenantTraffic {
	a.mu.Lock()
	defer a.mu.Unlock()
	t := &pb.TenantTraffic{Overloaded: a.refusals[tenant], InFlightKeep: uint32(a.slotless[tenant])}
	if r := a.tenants[tenant]; r != nil {
		t.InFlight = uint32(r.running[0])
		t.InFlightKeep += uint32(r.running[1])
		t.Waiting = uint32(r.waiting(0) + r.waiting(1))
	}
	return t
}
