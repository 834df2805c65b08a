package checker

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"
	"strings"

	"github.com/anishathalye/porcupine"
)

// This file is the sequential specification of one pool, for Porcupine. The specification tracks who holds each seat
// and which responses are legal. The specification has no clock, so the expiry of a lease is a separate operation.

// stepKind is the kind of an operation on a pool.
type stepKind int

const (
	stepGrant   stepKind = iota // seats were granted
	stepDeny                    // no_seats or sessions_exceeded
	stepRelease                 // leases ended
	stepHold                    // a heartbeat response listed leases as held
	stepStatus                  // a status response reported the number of seats in use
)

// step is one operation on one pool, with its response.
type step struct {
	kind           stepKind
	session, group string
	lease, token   uint64 // grant; 0 if no response reported the lease
	count          int
	seats          []int
	leases         []uint64          // release, hold
	owners         map[uint64]string // release by an operator: the session of each lease
	gone           []uint64          // release: leases that ended at an unknown time before the response
	used           int               // status
	reason         string            // deny
	// optional is true if it is unknown whether or when the step took effect.
	optional bool
	// known holds the leases that were reported to their holders. If the map is nil, all leases were reported.
	known map[uint64]bool
}

// taken is one lease in a pool.
type taken struct {
	lease          uint64
	session, group string
	count          int
	seats          []int // empty if no response reported the lease
	token          uint64
}

// poolState is an immutable set of leases.
type poolState struct {
	list []taken
	key  string
}

func newState(list []taken) poolState {
	slices.SortFunc(list, func(a, b taken) int {
		return cmp.Or(cmp.Compare(a.lease, b.lease), cmp.Compare(a.session, b.session))
	})
	var key []byte // avoid fmt, because the search creates millions of states
	for _, t := range list {
		key = append(strconv.AppendUint(key, t.lease, 10), '/')
		key = append(append(key, t.session...), '/')
		key = append(strconv.AppendInt(key, int64(t.count), 10), ' ')
	}
	return poolState{list, string(key)}
}

// seatGroup is a set of leases that share the same seats, identified by the first seat number. If a lease's seat
// numbers are unknown, the lease may belong to any seat group or to a new one.
type seatGroup struct{ seat, members, size int }

// used returns lower and upper bounds for the number of seats in use. Leases that share seats count once, with the seat
// count of the largest lease.
func (s poolState) used() (least, most int) {
	for i, t := range s.list {
		if !slices.ContainsFunc(s.list[:i], func(o taken) bool { return o.group == t.group }) { // count each share group once
			low, high, _ := s.charged(t.group)
			least, most = least+low, most+high
		}
	}
	return least, most
}

// charged returns lower and upper bounds for the number of seats that one share group uses. The third result groups the
// share group's leases by the seats that they occupy.
func (s poolState) charged(group string) (least, most int, seatGroups []seatGroup) {
	largest, unseen := 0, 0
	for _, t := range s.list {
		if t.group != group {
			continue
		}
		if len(t.seats) == 0 {
			unseen, most = max(unseen, t.count), most+t.count
			continue
		}
		at := slices.IndexFunc(seatGroups, func(p seatGroup) bool { return p.seat == t.seats[0] })
		if at < 0 {
			at, seatGroups = len(seatGroups), append(seatGroups, seatGroup{seat: t.seats[0]})
		}
		seatGroups[at].members++
		seatGroups[at].size = max(seatGroups[at].size, t.count)
	}
	for _, p := range seatGroups {
		least, most, largest = least+p.size, most+p.size, max(largest, p.size)
	}
	return least + max(0, unseen-largest), most, seatGroups
}

// needs returns the maximum number of additional seats that a share group needs for a new lease. In the worst case, the
// new lease cannot share any of the group's current seats.
func (p *Pool) needs(s poolState, group string, count int) int {
	_, _, seatGroups := s.charged(group)
	unseen := 0
	for _, t := range s.list {
		if t.group == group && len(t.seats) == 0 {
			unseen++
		}
	}
	need := count
	for _, x := range seatGroups {
		if x.members+unseen < p.ShareMax {
			need = min(need, max(0, count-x.size))
		}
	}
	return need
}

func (s poolState) members(group string) (n int) {
	for _, t := range s.list {
		if t.group == group {
			n++
		}
	}
	return n
}

func (s poolState) find(ok func(t taken) bool) int { return slices.IndexFunc(s.list, ok) }

func (s poolState) without(at int) poolState {
	return newState(slices.Delete(slices.Clone(s.list), at, at+1))
}

func (s poolState) with(t taken) poolState { return newState(append(slices.Clone(s.list), t)) }

// apply executes one operation on the pool. The first result is false if the operation's response is impossible in the
// given state.
func (p *Pool) apply(s poolState, in step) (ok bool, next poolState) {
	switch in.kind {
	case stepGrant:
		return p.grant(s, in)
	case stepDeny:
		_, most := s.used()
		full := most+p.needs(s, in.group, in.count) > p.Total
		if in.reason == "sessions_exceeded" {
			full = p.ShareTotal > 0 && s.members(in.group) >= p.ShareTotal
		}
		return full || in.optional, s
	case stepRelease:
		return p.release(s, in)
	case stepHold:
		for _, id := range in.leases {
			if s.find(func(t taken) bool { return t.lease == id }) < 0 && (in.known == nil || in.known[id]) {
				return in.optional, s
			}
		}
		return true, s
	case stepStatus:
		least, most := s.used()
		return in.optional || least <= in.used && in.used <= most, s
	}
	return false, s
}

func (p *Pool) grant(s poolState, in step) (bool, poolState) {
	if at := s.find(func(t taken) bool { return t.lease != 0 && t.lease == in.lease }); at >= 0 {
		return s.list[at].session == in.session, s
	}
	fresh := s
	if at := s.find(func(t taken) bool { return t.session == in.session }); at >= 0 {
		if s.list[at].lease != 0 || in.lease == 0 {
			return in.optional, s // a session cannot have two leases in one pool
		}
		fresh = s.without(at) // this response reports a lease that was unknown so far
	}
	next := fresh.with(taken{in.lease, in.session, in.group, in.count, in.seats, in.token})
	least, _ := next.used()
	bad := least > p.Total // CheckWitness checks the limit on sessions per seat, which depends on heartbeat times
	for _, n := range in.seats {
		bad = bad || n < 1 || n > p.Total
		for _, t := range fresh.list {
			bad = bad || t.group != in.group && slices.Contains(t.seats, n)
		}
	}
	if bad {
		return in.optional, s
	}
	return true, next
}

func (p *Pool) release(s poolState, in step) (bool, poolState) {
	next := s
	for _, id := range in.leases {
		at := next.find(func(t taken) bool { return t.lease == id && (id != 0 || t.session == in.session) })
		if at < 0 && in.known != nil && !in.known[id] {
			// No response reported this lease ID, so look for a lease of the same session whose ID is unknown.
			owner := cmp.Or(in.owners[id], in.session)
			if at = next.find(func(t taken) bool { return t.lease == 0 && t.session == owner }); at < 0 {
				continue
			}
		}
		if at < 0 {
			if in.optional {
				continue
			}
			return false, s
		}
		next = next.without(at)
	}
	return true, next
}

// force applies the effect of an operation even if the operation is illegal.
func (p *Pool) force(s poolState, in step) poolState {
	if ok, next := p.apply(s, in); ok {
		return next
	}
	switch in.kind {
	case stepGrant:
		return s.with(taken{in.lease, in.session, in.group, in.count, in.seats, in.token})
	case stepRelease:
		in.optional = true
		_, next := p.release(s, in)
		return next
	}
	return s
}

// porcupineModel returns the Porcupine model of the pool, starting from the given state. After the given number of
// search steps, the model rejects every operation in order to end the search. The returned function reports whether the
// step limit was reached.
func (p *Pool) porcupineModel(from poolState, budget int) (m porcupine.Model, over func() bool) {
	left := budget
	return porcupine.Model{
		Init: func() any { return from },
		Step: func(state, input, _ any) (bool, any) {
			if left--; left < 0 {
				return false, state
			}
			return p.apply(state.(poolState), input.(step))
		},
		Equal: func(a, b any) bool { return a.(poolState).key == b.(poolState).key },
		Hash: func(s any) uint64 {
			h := fnv.New64a()
			h.Write([]byte(s.(poolState).key))
			return h.Sum64()
		},
		DescribeOperation: func(input, _ any) string { return input.(step).String() },
		DescribeState: func(s any) string {
			x := s.(poolState)
			var parts []string
			for _, t := range x.list {
				parts = append(parts, fmt.Sprintf("lease %d: seats %v of %.8s", t.lease, t.seats, strings.TrimPrefix(t.session, "session ")))
			}
			used, _ := x.used()
			return fmt.Sprintf("%d of %d in use<br>%s", used, p.Total, strings.Join(parts, "<br>"))
		},
	}, func() bool { return left < 0 }
}

func (in step) String() string {
	maybe := ""
	if in.optional {
		maybe = " (outcome unknown)"
	}
	switch in.kind {
	case stepGrant:
		return fmt.Sprintf("checkout %d → lease %d, seats %v%s", in.count, in.lease, in.seats, maybe)
	case stepDeny:
		return fmt.Sprintf("checkout %d → %s%s", in.count, in.reason, maybe)
	case stepRelease:
		return fmt.Sprintf("ended %v%s", in.leases, maybe)
	case stepHold:
		return fmt.Sprintf("renewed %v%s", in.leases, maybe)
	}
	return fmt.Sprintf("in use: %d%s", in.used, maybe)
}
