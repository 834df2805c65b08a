package proof

import (
	"cmp"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

// ClockLeeway is how long after its expiry, by the program's clock, a license is still accepted. The
// cluster's calendar must still show the license as valid. A wrong time zone on the client therefore
// does not cost a seat, and stopping the cluster's clock extends a license by at most one day.
const ClockLeeway = 24 * time.Hour

// Want describes what the program requested and which lease it received. Version, Session, User and Host are
// not checked if they are empty.
type Want struct {
	Ref                 lease.Ref
	Item                lease.Item
	Session, User, Host string
}

// Seat is a lease that has passed verification. Its Origin comes from the vendor-signed licenses.
type Seat struct {
	lease.Ref
	lease.Origin
	Vendor, Feature, Version string
	Seats                    []int
	// BoundTo is the cluster's key if one of the seat's licenses is bound to that key.
	BoundTo string
	// MaxLeaseTime limits how long a program may use the seat, counted from when it sent its last
	// confirmed heartbeat. The vendor sets this limit. It is 0 if there is no limit, and does not
	// apply to a borrowed seat.
	MaxLeaseTime time.Duration
}

// Check verifies the chain of trust for one lease in a statement that Open returned.
func (v *Verifier) Check(s *Statement, w Want, now time.Time) (Seat, error) {
	seat, _, err := v.check(s, w, lease.CalendarOf(now.Add(-ClockLeeway)), 0)
	return seat, err
}

// check implements Check. It rejects entitlements that had already expired by a cutoff date (the past
// argument). For a borrowed seat, the until argument is the end of the borrow period; for other seats
// it is 0.
func (v *Verifier) check(s *Statement, w Want, past, until lease.Calendar) (Seat, lease.Terms, error) {
	l, err := s.find(w.Ref)
	if err == nil {
		err = w.metBy(s, l)
	}
	if err != nil {
		return Seat{}, lease.Terms{}, err
	}
	c := chain{v, s, l.Vendor, past, until}
	pool := &l.Pools[0]
	own, err := c.cover(pool, len(l.Seats))
	if err != nil {
		return Seat{}, lease.Terms{}, err
	}
	paid, err := c.payment(l, own.terms.Draw)
	if err != nil {
		return Seat{}, lease.Terms{}, err
	}
	return Seat{Ref: w.Ref, Origin: own.origin, Vendor: l.Vendor, Feature: pool.Feature, Version: pool.Version,
		Seats: l.Seats, BoundTo: cmp.Or(own.boundTo, paid.boundTo), MaxLeaseTime: lease.StricterBound(own.maxLeaseTime, paid.maxLeaseTime)}, own.terms, nil
}

func (w *Want) metBy(s *Statement, l *Lease) error {
	differs := func(want, got string) bool { return want != "" && want != got }
	switch p := &l.Pools[0]; {
	case differs(w.Session, s.Session), differs(w.User, s.User), differs(w.Host, s.Host):
		return notGenuine("the seat of %s belongs to another session, user or host", w.Item.Feature)
	case p.Feature != w.Item.Feature, lease.CompareVersions(p.Version, w.Item.Version) < 0, len(l.Seats) < max(1, w.Item.Count):
		return notGenuine("the license server's proof is for %d of %.40q version %.20q, which does not match the request", len(l.Seats), p.Feature, p.Version)
	case slices.Min(l.Seats) < 1, slices.Max(l.Seats) != p.Highest:
		return notGenuine("the seat of %s has an invalid seat number", w.Item.Feature)
	}
	return nil
}

// chain holds the context for verifying the entitlements behind one lease.
type chain struct {
	verifier  *Verifier
	statement *Statement
	vendor    string
	past      lease.Calendar
	until     lease.Calendar
}

// licensed is the total of a pool's vendor-signed entitlements.
type licensed struct {
	seats   int
	terms   lease.Terms
	origin  lease.Origin
	boundTo string
	// maxLeaseTime is the strictest limit among the entitlements.
	maxLeaseTime time.Duration
	lines        []*lease.Entitlement
}

// pooledTerms clears the terms that servers of earlier releases ignore. Such servers put entitlements that
// differ only in those terms into the same pool.
func pooledTerms(t lease.Terms) lease.Terms {
	t.MaxLeaseTime, t.NoBorrowReclaim = 0, false
	return t
}

func seatsOf(line *lease.Entitlement) int {
	if line.Uncounted {
		return lease.MaxSeatNumber
	}
	return line.Count + line.Overdraft
}

// payment verifies the license tokens or the suite seat that the entitlement requires for each seat.
func (c *chain) payment(l *Lease, d lease.Draw) (licensed, error) {
	if d.Of == "" {
		return licensed{}, nil
	}
	if len(l.Pools) < 2 || l.Pools[1].Feature != d.Of {
		return licensed{}, notGenuine("a seat of %s also requires seats of %s, but none were checked out", l.Pools[0].Feature, d.Of)
	}
	return c.cover(&l.Pools[1], (len(l.Seats)*d.Cost+d.Per-1)/d.Per)
}

// cover checks that the pool's vendor-signed entitlements provide enough seats for a lease that takes n of them.
func (c *chain) cover(p *Pool, n int) (licensed, error) {
	sum, rejection := c.add(p)
	need := p.Highest
	if p.InUse > 0 { // a seat keeps its number when the pool shrinks, so check the seats in use instead
		need = min(need, p.InUse)
	}
	switch need = max(need, n); {
	case need <= sum.seats:
		return sum, c.coverTerm(p, sum.lines, n, need)
	case rejection != nil:
		return sum, rejection
	case p.InUse > 0:
		return sum, noSeat("feature %s: seat %d is left over from a license that has expired or changed (%d in use, %d licensed)", p.Feature, p.Highest, p.InUse, sum.seats)
	}
	return sum, notGenuine("the server granted seat %d of %s, but the vendor licensed only %d", need, p.Feature, sum.seats)
}

// coverTerm handles entitlements that expire during a borrow period. After each expiry, the remaining
// entitlements must still cover the seats that are borrowed at that time. If the server does not
// report that number, the need argument is used instead. Grace days are not counted.
func (c *chain) coverTerm(p *Pool, lines []*lease.Entitlement, n, need int) error {
	for _, ending := range lines {
		if ending.Expiry == 0 || ending.Expiry >= c.until {
			continue
		}
		date, borrowed, left := max(ending.Expiry, c.statement.Date), need, 0
		for _, x := range p.Borrowed {
			if x.At <= date {
				borrowed = x.Seats
			}
		}
		for _, line := range lines {
			if line.Expiry == 0 || line.Expiry > date {
				left = min(left+seatsOf(line), lease.MaxSeatNumber)
			}
		}
		if borrowed = max(borrowed, n); borrowed > left {
			return notGenuine("the seat is borrowed beyond the expiry of its license: after %s, the vendor licenses %d of %s, but %d would be borrowed",
				date.Time().UTC().Format(time.DateTime), left, p.Feature, borrowed)
		}
	}
	return nil
}

// add sums the pool's valid, vendor-signed entitlements. The error explains the first entitlement that was rejected.
func (c *chain) add(p *Pool) (sum licensed, rejection error) {
	counted := map[string]bool{}
	for _, named := range p.Lines {
		x := c.verifier.licence(named.Licence)
		if err := c.checkLicense(x, p); err != nil {
			rejection = cmp.Or(rejection, err)
			continue
		}
		if counted[named.Serial] {
			continue
		}
		// A package may list a component twice, once with its own version and once with the package's version.
		lines := x.bySerial[named.Serial]
		for i := range lines {
			line := &lines[i]
			if line.Feature != p.Feature || line.Version != p.Version || sum.seats > 0 && pooledTerms(line.Terms) != sum.terms {
				continue
			}
			if err := c.checkDates(x, line); err != nil {
				rejection = cmp.Or(rejection, err)
				continue
			}
			counted[named.Serial] = true
			sum.include(x, line, c.statement.Key)
		}
	}
	return sum, rejection
}

func (sum *licensed) include(x *signedLicence, line *lease.Entitlement, key string) {
	sum.seats, sum.terms = min(sum.seats+seatsOf(line), lease.MaxSeatNumber), pooledTerms(line.Terms)
	sum.maxLeaseTime, sum.lines = lease.StricterBound(sum.maxLeaseTime, line.MaxLeaseTime), append(sum.lines, line)
	if x.Cluster == key {
		sum.boundTo = key
	}
	sum.origin.Include(&x.Licence, line)
}

func (c *chain) checkLicense(x *signedLicence, p *Pool) error {
	switch s := c.statement; {
	case x == nil || x.Vendor != c.vendor:
		return notGenuine("seat %d of %s comes from a license that this program's vendor did not sign", p.Highest, p.Feature)
	case x.Tenant != s.Tenant:
		return notGenuine("license %s is for tenant %s", x.ID, x.Tenant)
	case x.Cluster != "" && x.Cluster != license.ClusterName(x.Cluster, s.Cluster, s.Key):
		return notGenuine("license %s is for another cluster", x.ID)
	case c.verifier.requireBound && x.Cluster != s.Key:
		return notGenuine("this program requires a license that is bound to the cluster's key (see seatkeeper license request), but %s is not bound to it", x.ID)
	}
	return nil
}

func (c *chain) checkDates(x *signedLicence, line *lease.Entitlement) error {
	switch at := line.StandingAt(c.statement.Date); {
	case at != lease.Valid && at != lease.InGrace:
		return notGenuine("license %s is not valid on the license server's current date", x.ID)
	case line.StandingAt(c.past) == lease.Expired:
		return notGenuine("license %s has expired according to this machine's clock, so either this clock or the license server's clock is wrong", x.ID)
	}
	return nil
}
