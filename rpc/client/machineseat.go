package client

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/offline"
	"github.com/seatkeeper/seatkeeper/lease/proof"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/slots"
)

// This file grants and keeps the seats of machine licenses.

// endless is the remaining time of a seat that does not end. Adding it to any clock's reading does not overflow.
const endless = 100 * 365 * 24 * time.Hour

// thisMachine is what machine licenses need from the system. Tests replace it.
type thisMachine struct {
	code  func(vendor string) (string, error)
	wall  func() time.Time
	locks string // see slots.Set.Dir
}

// machineSeat is the localSeat of a machine license. Only the checkout and then reload use the fields other than until and
// slots.
type machineSeat struct {
	c *Client
	// item is the request. Its Version rises to that of the line, because a seat never moves to a lower version.
	item Item
	line machineLine
	// endAtExpiry is true if the seat has ever been on a line with that term. end is then its last date, or 0 for none.
	endAtExpiry bool
	end         lease.Date
	until       atomic.Int64 // an Instant
	slots       slots.Set
	clock       clockRecords
	changed     func()
}

// FromMachineLicense reports whether the seat comes from a license in Config.LicensePath. Such a lease has no ID, fencing
// token, handle or seat numbers.
func (l *Lease) FromMachineLicense() bool {
	return readLease(l, func(h *leaseRecord) bool {
		_, is := h.local.(*machineSeat)
		return is
	})
}

// fromMachineLicense returns a lease on a machine license, or else the reason why there is none. Both results are nil if the
// program uses no machine licenses.
func (s *Session) fromMachineLicense(it Item) (*Lease, *Error) {
	if s.c.cfg.LicensePath == "" {
		return nil, nil
	}
	if lease.CheckVersion(it.Version) != nil || it.Count < 0 {
		return nil, &Error{Reason: lease.Invalid, Message: "the version must be a decimal number such as 2026.0, and the count must not be negative", Final: true}
	}
	it.Count = max(1, it.Count)
	seat := &machineSeat{c: s.c, item: it, slots: slots.Set{Dir: s.c.cfg.machine.locks}, clock: s.c.clockRecords()}
	if refusal := seat.take(); refusal != nil {
		return nil, refusal
	}
	return s.holdLocal(it, seat), nil
}

// take reads the licenses, and puts the seat on the first line that has room. If there is none, the seat is unchanged.
func (m *machineSeat) take() *Error {
	wall := m.c.cfg.machine.wall()
	now := lease.DateOf(wall)
	var unfit misfits
	var current, upcoming []machineLine
	for _, l := range m.c.machineLines(m.item.Feature, &unfit) {
		if !m.suits(l, now, &unfit) {
			continue
		}
		switch l.StandingAt(now) {
		case lease.NotYet:
			unfit.add(lease.NotStarted, "%s starts on %s, and this machine's date is %s", l.name, l.day(l.Start), l.day(now))
			upcoming = append(upcoming, l)
		case lease.Expired:
			unfit.add(lease.LicenseExpired, "%s expired after %s, and this machine's date is %s", l.name, l.day(l.Expiry-1), l.day(now))
		default:
			if m.clock.check(l, wall, &unfit) {
				current = append(current, l)
			}
		}
	}
	current = withoutReplaced(current)
	sortLikePools(current, now)
	for _, l := range current {
		switch err := m.lock(l); {
		case err == nil:
			m.moveTo(l, slices.Concat(current, upcoming), wall)
			return nil
		case errors.Is(err, slots.ErrInUse):
			unfit.add(lease.NoSeats, "%s has too few free seats (%d licensed), so close another program that uses it", l.name, l.seats())
		default:
			unfit.add(lease.Invalid, "the seats of %s cannot be locked: %v", l.name, err)
		}
	}
	return unfit.refusal(m.item.Feature, m.c.cfg.LicensePath)
}

// suits compares a line with the request, apart from its dates. A seat that has been granted keeps its vendor and edition.
func (m *machineSeat) suits(l machineLine, now lease.Date, unfit *misfits) bool {
	accept := m.item.Accept
	accept.Bound = false // a machine license is bound more tightly than to a cluster
	accepted := accept.Matches(l.file.Vendor, l.Variant) && accept.Allows(l.file.Vendor, l.file.Provenance())
	switch {
	case !accepted, m.line.file != nil && !l.sameProduct(m.line):
		unfit.add(lease.NoFeature, "%s is for another vendor or variant than the requested one", l.name)
	case lease.CompareVersions(l.Version, m.item.Version) < 0:
		unfit.add(lease.BadVersion, "%s covers only versions up to %s", l.name, l.Version)
	case l.seats() < m.item.Count && l.StandingAt(now) <= lease.InGrace:
		unfit.add(lease.TooManyRequested, "%s has too few seats (%d requested, %d licensed)", l.name, m.item.Count, l.seats())
	default:
		return true
	}
	return false
}

func (l machineLine) sameProduct(other machineLine) bool {
	return l.file.Vendor == other.file.Vendor && l.Variant == other.Variant
}

func (l machineLine) seats() int {
	if l.Uncounted {
		return lease.MaxUncounted
	}
	return l.Count
}

// day formats a date in the line's time zone.
func (l machineLine) day(d lease.Date) string {
	return d.Time().In(time.FixedZone("", l.Zone*60)).Format(time.DateOnly)
}

// withoutReplaced removes the lines of files that a later file with the same license ID replaces.
func withoutReplaced(lines []machineLine) []machineLine {
	latest := map[[2]string]lease.Date{}
	id := func(l machineLine) [2]string { return [2]string{l.file.Vendor, l.file.ID} }
	for _, l := range lines {
		latest[id(l)] = max(latest[id(l)], l.file.Issued)
	}
	return slices.DeleteFunc(lines, func(l machineLine) bool { return l.file.Issued < latest[id(l)] })
}

// sortLikePools sorts lines in the order in which a cluster takes their pools. Within an edition and version, the line that
// expires last comes first. Unlike on a cluster, the latest file comes first, because no other user needs the better seat.
// Lines in their grace days come after all others, so that a renewal takes over.
func sortLikePools(lines []machineLine, now lease.Date) {
	slices.SortStableFunc(lines, func(x, y machineLine) int { return cmp.Compare(x.file.ID, y.file.ID) })
	type rank struct{ counted, entry, first int }
	ranks := map[[2]string]rank{}
	listed := map[[2]string][]string{} // the editions of each file and version
	for i, l := range lines {
		in, edition := [2]string{l.name, l.Version}, [2]string{l.Version, l.Variant}
		if !slices.Contains(listed[in], l.Variant) {
			listed[in] = append(listed[in], l.Variant)
		}
		r := cmp.Or(ranks[edition], rank{counted: 1, first: i + 1})
		r.entry = max(r.entry, slices.Index(listed[in], l.Variant))
		if l.Uncounted {
			r.counted = 0
		}
		ranks[edition] = r
	}
	slices.SortStableFunc(lines, func(x, y machineLine) int {
		rx, ry := ranks[[2]string{x.Version, x.Variant}], ranks[[2]string{y.Version, y.Variant}]
		return cmp.Or(
			cmp.Compare(x.StandingAt(now), y.StandingAt(now)),
			cmp.Compare(y.file.Issued, x.file.Issued),
			lease.CompareVersions(x.Version, y.Version),
			cmp.Compare(rx.counted, ry.counted),
			cmp.Compare(rx.entry, ry.entry),
			cmp.Compare(rx.first, ry.first),
			cmp.Compare(cmp.Or(y.Expiry, math.MaxInt64), cmp.Or(x.Expiry, math.MaxInt64)))
	})
}

// lock takes the seats of a line. All lines of a product use the same slots, so that a renewal adds none.
func (m *machineSeat) lock(l machineLine) error {
	if l.Uncounted {
		return m.slots.Hold("", 0, 0)
	}
	code, _ := m.c.cfg.machine.code(l.file.Vendor) // the line fits this machine, so there is a code
	return m.slots.Hold(code+"\n"+l.Feature+"\n"+l.Variant, m.item.Count, l.seats())
}

// moveTo puts the seat on a line and sets its deadline, which the other lines can postpone.
func (m *machineSeat) moveTo(l machineLine, others []machineLine, wall time.Time) {
	var end lease.Date
	m.endAtExpiry = m.endAtExpiry || l.EndAtExpiry
	if m.endAtExpiry {
		end = l.GraceEnd()
	}
	renews := func(x machineLine) bool {
		covers := x.sameProduct(l) && lease.CompareVersions(x.Version, l.Version) >= 0 && x.seats() >= m.item.Count
		return covers && x.StandingAt(end) <= lease.InGrace
	}
	for end != 0 && slices.ContainsFunc(others, renews) {
		end = others[slices.IndexFunc(others, renews)].GraceEnd()
	}
	until := m.c.now().Add(endless)
	if end != 0 {
		until = m.c.now().Add(min(end.Time().Sub(wall), endless))
	}
	if m.line.file != nil && end == m.end {
		until = min(until, m.deadline()) // setting the clock back gains no time
	}
	m.line = l
	m.item.Version = l.Version
	m.end = end
	m.until.Store(int64(until))
}

// reload moves the seat to a renewal if there is one. As on a cluster, a seat that no license covers any more ends only under
// end-at-expiry.
func (m *machineSeat) reload(offline.Holder) error {
	refusal := m.take()
	switch {
	case refusal != nil && m.endAtExpiry && refusal.Detail == string(offline.ClockBack):
		return &offline.Error{Code: offline.ClockBack, Message: refusal.Message}
	case refusal != nil && m.endAtExpiry, !m.Valid():
		return &Error{Reason: lease.LicenseExpired}
	}
	m.changed()
	return nil
}

func (m *machineSeat) attach(_ context.Context, s *Session, h *leaseRecord) <-chan struct{} {
	describe := func() {
		var origin lease.Origin
		origin.Include(m.line.file, &m.line.Entitlement)
		h.version = m.line.Version
		h.license = licenseOfSeat(proof.Seat{Origin: origin, Vendor: m.line.file.Vendor})
	}
	describe()
	m.changed = func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		describe()
		s.publishState(h, s.c.now())
	}
	return nil
}

func (m *machineSeat) deadline() Instant        { return Instant(m.until.Load()) }
func (m *machineSeat) Remaining() time.Duration { return max(m.deadline().Sub(m.c.now()), 0) }
func (m *machineSeat) Valid() bool              { return m.Remaining() > 0 }
func (m *machineSeat) lossReason() lease.Reason { return lease.LicenseExpired }
func (m *machineSeat) Close() error             { return m.slots.Close() }
