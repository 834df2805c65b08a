package admission

import "time"

const (
	// restFactor is how many times as long as its request was kept waiting a place stays empty. With
	// less a quiet tenant waits on processors that are busy otherwise too; more takes places from the
	// others without need.
	restFactor = 8
	// minRest is too short for a timer. maxRest lets a line of sixty pass well within the time that
	// they wait, however long each of them takes.
	minRest = 200 * time.Microsecond
	maxRest = 50 * time.Millisecond
)

// rest keeps the place of a request that is over empty for a while, if it is of somebody who asks
// hard beside somebody quiet. Clients that come again as soon as they are answered keep the
// processors busy however few of them are let in, and the quiet one waits for them, and for the
// garbage collector that they bring. How busy the processors are is said by how long the request
// took, beyond two log entries at their quickest: its own and the one that it found on its way. So
// nobody rests where there are processors to spare, nor where nodes are far apart, nor where the
// operator gives others as many places beside a quiet tenant as beside any. All places of a room
// open again together, so that those who come next share a log entry.
func (a *Gate) rest(r *room, t *Ticket) {
	places, limits := a.besideQuiet(), a.limits.Load()
	if t.Class == Keeping || places > limits.InFlightBesideQuiet || places == limits.InFlightShared || !a.asksHard(r, t.client) {
		return
	}
	d := min(restFactor*(time.Since(t.came)-2*a.entryTime()), maxRest)
	if d < minRest && len(r.resting) == 0 {
		return
	}
	if r.resting = append(r.resting, t.client); len(r.resting) == 1 {
		time.AfterFunc(d, func() { a.reopen(r) })
	}
	a.metrics.Rests.Inc()
}

// reopen ends the rest of a room's places.
func (a *Gate) reopen(r *room) {
	a.mu.Lock()
	defer a.mu.Unlock()
	r.resting = r.resting[:0]
	a.letWaitersIn(r)
}

// rests is how many places of a client do.
func (r *room) rests(c Client) (n int) {
	for _, who := range r.resting {
		if who == c {
			n++
		}
	}
	return n
}

// asksHard says that a tenant does so beside a quiet one, or a client beside a quiet one of its
// tenant.
func (a *Gate) asksHard(r *room, c Client) bool {
	if r.tenant == UnknownTenants {
		return false // they have few places in any case
	}
	return a.active.besideQuiet(r.tenant) && !a.active.isQuiet(r.tenant) ||
		r.clients.besideQuiet(c) && !r.clients.isQuiet(c)
}
