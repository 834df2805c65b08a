package client

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/sleep"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/offline"
)

// This file handles leases that need no heartbeats, because a file on this machine grants their seats.

// reloadEvery is how often a running program rereads the files of a local seat. Rereading detects that the seat was renewed,
// returned or revoked, or that the clock was set back.
const reloadEvery = time.Minute

// localSeat is a borrowed seat or a seat of a machine license.
type localSeat interface {
	Valid() bool
	Remaining() time.Duration
	// deadline returns when the seat becomes invalid, and lossReason says why it did.
	deadline() Instant
	lossReason() lease.Reason
	// attach fills in the record of the seat's lease, and keeps it up to date until ctx is done. The result, which may be nil,
	// is closed if the seat must be reloaded early. The caller must hold Session.mu.
	attach(ctx context.Context, s *Session, h *leaseRecord) <-chan struct{}
	// reload reads the seat's files again. An error ends the lease.
	reload(offline.Holder) error
	// Close unlocks the seat, so that other programs can use it.
	Close() error
}

// checkout satisfies items from local seats where possible, and requests the rest from the cluster.
func (s *Session) checkout(ctx context.Context, wait time.Duration, partial bool, items []Item) ([]*Lease, []Refused, error) {
	if len(items) == 0 || len(items) > lease.MaxItems {
		return nil, nil, &Error{Reason: lease.Invalid, Message: "a checkout must request 1 to 64 features", Final: true}
	}
	items = s.withVariant(items)
	if !s.mayUseBorrowed() && s.c.cfg.LicensePath == "" {
		return s.fromCluster(ctx, wait, partial, items)
	}
	until := s.c.now().Add(wait)
	for {
		leases, refused, err := s.localFirst(ctx, wait, partial, items)
		left := until.Sub(s.c.now())
		if s.c.noCluster == nil || !reasonIs(err, lease.NoSeats) || left <= 0 {
			return leases, refused, err
		}
		if sleep.For(ctx, min(left, lookEvery)) != nil { // a machine license has no wait queue
			return nil, nil, s.interrupted(ctx, err.(*Error))
		}
	}
}

// localFirst makes one attempt of a checkout that may use local seats.
func (s *Session) localFirst(ctx context.Context, wait time.Duration, partial bool, items []Item) ([]*Lease, []Refused, error) {
	var leases []*Lease
	var rest []Item
	var refusals []*Error // for each item of rest
	var unusable error
	for _, it := range items {
		l, refusal, err := s.fromLocal(ctx, it)
		if l != nil {
			leases = append(leases, l)
			continue
		}
		rest = append(rest, it)
		refusals = append(refusals, refusal)
		unusable = cmp.Or(unusable, err)
	}
	if len(rest) == 0 {
		return leases, nil, nil
	}
	granted, refused, err := s.fromCluster(ctx, wait, partial, rest)
	if e, ok := err.(*Error); ok && partial && len(leases) > 0 {
		for _, it := range rest {
			refused = append(refused, Refused{it, e})
		}
	} else if err != nil {
		for _, l := range leases {
			_ = l.CheckIn(ctx)
		}
		return nil, nil, s.c.withMachineRefusal(withUnusable(err, unusable), cmp.Or(refusals...))
	}
	for i, r := range refused {
		if at := slices.IndexFunc(rest, func(it Item) bool { return it.Feature == r.Item.Feature }); at >= 0 {
			refused[i].Err = s.c.withMachineRefusal(r.Err, refusals[at]).(*Error)
		}
	}
	leases = append(leases, granted...)
	place := func(l *Lease) int {
		return slices.IndexFunc(items, func(it Item) bool { return it.Feature == l.Feature() })
	}
	slices.SortStableFunc(leases, func(a, b *Lease) int { return place(a) - place(b) })
	return leases, refused, nil
}

// fromLocal returns a lease on a machine license or a borrowed seat. Without one, the other results may explain why the
// machine licenses and the borrowed seats cannot be used.
func (s *Session) fromLocal(ctx context.Context, it Item) (l *Lease, refusal *Error, unusable error) {
	s.searching.Lock()
	defer s.searching.Unlock()
	if l, held := s.heldAlready(it); held {
		return l, nil, nil
	}
	l, refusal = s.fromMachineLicense(it)
	if l == nil && s.mayUseBorrowed() && it.Count >= 0 {
		l, unusable = s.fromBorrowed(ctx, it)
	}
	return l, refusal, unusable
}

// heldAlready reports whether the session already holds the item, in which case a checkout must reuse that
// seat. If the seat is local, heldAlready also returns a new Lease for it.
func (s *Session) heldAlready(it Item) (l *Lease, held bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, h := range s.local {
		if !h.local.Valid() {
			continue
		}
		sameSeats := h.feature == it.Feature && h.count == max(1, it.Count)
		if sameSeats && lease.CompareVersions(h.version, it.Version) >= 0 && h.license.acceptedBy(it) {
			h.claims++
			return &Lease{s: s, h: h, claimed: true}, true
		}
	}
	for _, h := range s.held {
		held = held || h.feature == it.Feature && h.license.acceptedBy(it) && h.state(s.c.now()) != Lost
	}
	return nil, held
}

// holdLocal returns a lease on a locked seat. If the session is over, it closes the seat and returns nil.
func (s *Session) holdLocal(it Item, seat localSeat) *Lease {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.over != nil {
		_ = seat.Close()
		return nil
	}
	keeping, stop := context.WithCancel(s.ctx)
	h := &leaseRecord{feature: it.Feature, asked: it.Version, accept: it.Accept, count: max(1, it.Count),
		published: Active, lost: make(chan struct{}), claims: 1, local: seat, stopKeeping: stop}
	early := seat.attach(keeping, s, h)
	s.local = append(s.local, h)
	go s.keepLocal(keeping, h, early)
	return &Lease{s: s, h: h, claimed: true}
}

// keepLocal reloads the seat of a lease regularly, and marks the lease as lost when the seat becomes invalid.
func (s *Session) keepLocal(ctx context.Context, h *leaseRecord, early <-chan struct{}) {
	var err error
	for err == nil {
		select {
		case <-ctx.Done():
			return
		case <-early:
			early = nil
		case <-time.After(max(min(reloadEvery, h.local.Remaining()), minSleep)):
		}
		if ctx.Err() != nil {
			return
		}
		err = h.local.reload(s.holder())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !h.belief.Ended() {
		s.end(h, cmp.Or(ReasonOf(err), lease.Reason(offline.CodeOf(err))))
		s.leaveLocal(h)
	}
}

// leaveLocal unlocks the seat of a lost or closed lease, so that other programs can use it. The caller must hold mu.
func (s *Session) leaveLocal(h *leaseRecord) {
	s.forgetLocal(h)
	_ = h.local.Close()
}

// forgetLocal stops keeping the seat of a lease and removes the lease from the session. The caller must hold mu.
func (s *Session) forgetLocal(h *leaseRecord) {
	h.stopKeeping()
	s.local = slices.DeleteFunc(s.local, func(x *leaseRecord) bool { return x == h })
}
