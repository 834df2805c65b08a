package client

import (
	"context"
	"errors"
	"fmt"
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

func (t thisMachine) orSystem() thisMachine {
	if t.code == nil {
		return thisMachine{code: MachineCode, wall: wallClock}
	}
	return t
}

// machineSeat is the localSeat of a machine license. Only the checkout and then reload use the fields other than until and
// slots.
type machineSeat struct {
	c    *Client
	item Item
	line machineLine
	// files has the licenses that were read last, by path.
	files map[string]*lease.License
	// endAtExpiry is true if the seat has been on a line of its edition with that term. end is then its last date, or 0 for none.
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
	seat := &machineSeat{c: s.c, item: it, slots: slots.Set{Dir: s.c.cfg.machine.locks}, clock: s.c.cfg.clockRecords(s.c.now)}
	if refusal := seat.take(); refusal != nil {
		return nil, refusal
	}
	return s.holdLocal(it, seat), nil
}

// take reads the licenses, and puts the seat on the first line that has room. If there is none, the seat is unchanged.
func (m *machineSeat) take() *Error {
	wall := m.c.cfg.machine.wall()
	var unfit misfits
	current, upcoming := m.usable(m.readLines(&unfit), wall, &unfit)
	current = inOrder(current, lease.DateOf(wall))
	if m.line.file != nil {
		current = forRunning(current, m.line)
	}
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
	refusal := unfit.refusal()
	refusal.Message = fmt.Sprintf("no usable machine license for %s in %s: %s", m.item.Feature, m.c.cfg.LicensePath, refusal.Message)
	return refusal
}

// usable returns the lines that suit the request and are valid now, and those that start later.
func (m *machineSeat) usable(lines []machineLine, wall time.Time, unfit *misfits) (current, upcoming []machineLine) {
	now := lease.DateOf(wall)
	for _, l := range lines {
		if !m.suits(l, now, unfit) {
			continue
		}
		today := fmt.Sprintf("this machine's date is %s in the license's time zone %s", l.day(now), l.local(now).Format("-07:00"))
		switch l.StandingAt(now) {
		case lease.NotYet:
			unfit.add(lease.NotStarted, "%s starts on %s, and %s", l.name, l.day(l.Start), today)
			upcoming = append(upcoming, l)
		case lease.Expired:
			unfit.add(lease.LicenseExpired, "%s expired after %s, and %s", l.name, l.day(l.Expiry-1), today)
		default:
			if m.clock.check(l, wall, unfit) {
				current = append(current, l)
			}
		}
	}
	return current, upcoming
}

// CheckMachineLicense returns nil if a program with this configuration could use a feature of a verified machine license now.
// Otherwise it returns the program's reasons. It takes no seat and writes nothing.
func CheckMachineLicense(cfg Config, file *lease.License) error {
	cfg.machine = cfg.machine.orSystem()
	m := machineSeat{clock: cfg.clockRecords(SystemClock)}
	m.clock.readOnly = true
	var unfit misfits
	lines := cfg.machine.linesOf(file, "license "+file.ID, file.Lines(), &unfit)
	if current, _ := m.usable(lines, cfg.machine.wall(), &unfit); len(current) > 0 {
		return nil
	}
	return unfit.refusal()
}

// suits compares a line with the request, apart from its dates.
func (m *machineSeat) suits(l machineLine, now lease.Date, unfit *misfits) bool {
	accept := m.item.Accept
	accept.Bound = false // a machine license is bound more tightly than to a cluster
	accepted := accept.Matches(l.file.Vendor, l.Variant) && accept.Allows(l.file.Vendor, l.file.Provenance())
	switch {
	case !accepted:
		unfit.add(lease.NoFeature, "%s is for another vendor or edition than the requested one", l.name)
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

// local returns a date in the line's time zone.
func (l machineLine) local(d lease.Date) time.Time { return d.Time().In(time.FixedZone("", l.Zone*60)) }

func (l machineLine) day(d lease.Date) string { return l.local(d).Format(time.DateOnly) }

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
	m.endAtExpiry = l.EndAtExpiry || m.endAtExpiry && l.sameProduct(m.line)
	if m.endAtExpiry {
		end = l.GraceEnd()
	}
	renews := func(x machineLine) bool {
		covers := x.sameProduct(l) && lease.CompareVersions(x.Version, l.Version) >= 0 || x.followsTrial(l)
		return covers && x.seats() >= m.item.Count && x.StandingAt(end) <= lease.InGrace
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
	m.end = end
	m.until.Store(int64(until))
}

// reload moves the seat to a renewal if there is one. As on a cluster, a seat that no license covers any more ends only under
// end-at-expiry. Trouble with the lock files or the directory, which has the reason Invalid, ends no seat.
func (m *machineSeat) reload(offline.Holder) error {
	refusal := m.take()
	ends := refusal != nil && m.endAtExpiry && refusal.Reason != lease.Invalid
	switch {
	case ends && refusal.Detail == string(offline.ClockBack):
		return &offline.Error{Code: offline.ClockBack, Message: refusal.Message}
	case ends, !m.Valid():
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
