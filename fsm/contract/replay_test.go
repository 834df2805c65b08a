package contract

import (
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/proptest"
	"github.com/seatkeeper/seatkeeper/lease"
)

// An applied command has the time at which a site applied it.
type applied struct {
	cmd  lease.Command
	now  lease.Time
	wall time.Time
}

// A replay is a copy of a site's ledger, which continues without a checker.
type replay struct {
	*lease.Ledger
	index uint64
	now   lease.Time
	wall  time.Time
}

func (s *site) replay() *replay {
	l := &replay{Ledger: lease.NewLedger()}
	for _, x := range append(s.applied, applied{lease.Tick{}, s.now, s.wall}) {
		l.now = x.now
		l.wall = x.wall
		l.apply(x.cmd)
	}
	return l
}

func (l *replay) apply(cmd lease.Command) lease.Reply {
	l.index++
	l.Advance(l.now, lease.DateOf(l.wall))
	return l.Apply(l.index, cmd)
}

func (l *replay) mustApply(cmd lease.Command) {
	refusal := l.apply(cmd).Refusal
	proptest.Require(refusal == nil, "%T was refused: %v", cmd, refusal)
}

// passTo moves to a day as after an outage, and returns the leases that end at the next heartbeats.
func (l *replay) passTo(date day) (ended []lease.Lease) {
	if date.time().After(l.wall) {
		l.now = l.now.Add(time.Second)
		l.wall = date.time()
		l.mustApply(lease.Tick{Agreed: lease.DateOf(l.wall)})
	}
	for before := -1; len(ended) > before; { // an end can move other leases to new terms
		before = len(ended)
		leases, _ := l.Leases(lease.Filter{}, 0, 1000)
		for _, x := range leases {
			if x.State != lease.Active {
				continue
			}
			for _, lost := range l.apply(lease.Renew{Session: lease.SessionRef{ID: x.Session, Digest: sessionRef(0).Digest}}).Lost {
				at := slices.IndexFunc(leases, func(y lease.Lease) bool { return y.ID == lost.ID && y.State == lease.Active })
				if at >= 0 && !slices.ContainsFunc(ended, func(y lease.Lease) bool { return y.ID == lost.ID }) {
					ended = append(ended, leases[at])
				}
			}
		}
	}
	return ended
}

// starts reports whether a new program gets its seats.
func (l *replay) starts(tenant, user string, items []lease.Item, booking string) bool {
	who := lease.Principal{User: user, Host: "desk"}
	return l.apply(lease.Checkout{Tenant: tenant, Session: sessionRef(int(l.index) + 1_000_000), Principal: who, Items: items, Booking: booking}).Refusal == nil
}

// protects reports whether a feature has separate seats. A reservation of other seats works only by luck, as policy check warns.
func (l *replay) protects(d *document, feature string) bool {
	return slices.ContainsFunc(l.Pools(d.tenant), func(p lease.PoolStatus) bool {
		return p.Vendor == d.vendor && p.Feature == feature && p.Total > 0 && p.Draw.Of == ""
	})
}
