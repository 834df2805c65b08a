package admission

import "slices"

// waiter is a request in an admission queue. Gate.mu guards its state.
type waiter struct {
	pass  *Pass
	wake  func() // called when the request is admitted or evicted
	state waitState
}

type waitState uint8

const (
	inQueue waitState = iota
	admitted
	evicted
)

// fairQueue serves clients round-robin, and each client's requests in arrival order.
type fairQueue struct {
	n     int
	order []*clientQueue // the next client to be served comes first
	by    map[Client]*clientQueue
}

type clientQueue struct {
	client  Client
	waiters []*waiter
}

func (l *fairQueue) waiters(c Client) []*waiter {
	if q := l.by[c]; q != nil {
		return q.waiters
	}
	return nil
}

func (l *fairQueue) push(c Client, w *waiter) {
	q := l.by[c]
	if q == nil {
		q = &clientQueue{client: c}
		if l.by == nil {
			l.by = make(map[Client]*clientQueue)
		}
		l.by[c] = q
		l.order = append(l.order, q)
	}
	q.waiters = append(q.waiters, w)
	l.n++
}

// pop removes and returns the oldest request of the next client that the callback accepts. It returns nil if there is
// no such client.
func (l *fairQueue) pop(may func(Client) bool) *waiter {
	at := slices.IndexFunc(l.order, func(q *clientQueue) bool { return may(q.client) })
	if at < 0 {
		return nil
	}
	q := l.order[at]
	w := q.waiters[0]
	q.waiters = q.waiters[1:]
	if at == 0 {
		l.order = l.order[1:] // avoids copying the other elements
	} else {
		l.order = slices.Delete(l.order, at, at+1)
	}
	if len(q.waiters) > 0 {
		l.order = append(l.order, q)
	} else {
		delete(l.by, q.client)
	}
	l.n--
	return w
}

func (l *fairQueue) remove(c Client, w *waiter) {
	q := l.by[c]
	at := slices.Index(q.waiters, w)
	q.waiters = slices.Delete(q.waiters, at, at+1)
	if len(q.waiters) == 0 {
		delete(l.by, c)
		at := slices.Index(l.order, q)
		l.order = slices.Delete(l.order, at, at+1)
	}
	l.n--
}

// lastOfLongest returns the newest request of the client with the most queued requests. The result is nil if no client
// has at least the given number of queued requests.
func (l *fairQueue) lastOfLongest(least int) *waiter {
	var most []*waiter
	for _, q := range l.order {
		if len(q.waiters) > len(most) {
			most = q.waiters
		}
	}
	if len(most) < least {
		return nil
	}
	return most[len(most)-1]
}

// leastRefused returns the newest request of the client that has been refused least often. It returns nil if every
// client has been refused at least the given number of times.
func (l *fairQueue) leastRefused(limit int) (least *waiter) {
	for _, q := range l.order {
		if w := q.waiters[len(q.waiters)-1]; w.pass.refused < limit {
			least = w
			limit = w.pass.refused + 1 // on a tie, the later client is chosen
		}
	}
	return least
}
