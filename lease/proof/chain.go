package proof

import (
	"cmp"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

// ClockLeeway is how long a program still accepts a license that has expired according to the local clock. The license
// must still be valid according to the cluster's date. The leeway keeps a client with a wrong time zone from losing
// its seat. Stopping the cluster's clock extends a license by at most one day.
const ClockLeeway = 24 * time.Hour

// Want describes what the program requested and which lease it received. Version, Session, User and Host are
// not checked if they are empty.
type Want struct {
	Ref                 lease.Ref
	Item                lease.Item
	Session, User, Host string
}

// Seat is a lease that has passed verification. Its Origin field is filled in from licenses that the vendor signed.
type Seat struct {
	lease.Ref
	lease.Origin
	Vendor, Feature, Version string
	Seats                    []int
	// BoundTo is the cluster's key if a license for this seat is bound to that key. Otherwise BoundTo is empty.
	BoundTo string
	// MaxLeaseTime is the vendor's limit on how long a program may use the seat without a successful heartbeat. The
	// time runs from when the program sent its last successful heartbeat. A value of 0 means no limit, and the limit
	// does not apply to borrowed seats.
	MaxLeaseTime time.Duration
	// EndAtExpiry is true if the program may use the seat only until EndsAt.
	EndAtExpiry bool
	// payer is the feature that pays for the seat. The two dates are when the licenses of the seat and of that feature end.
	payer           string
	ownEnd, paidEnd lease.Date
}

// Check verifies that the vendor licensed the seats of one lease. The statement must come from the Open method.
func (v *Verifier) Check(s *Statement, w Want, now time.Time) (Seat, error) {
	seat, _, err := v.check(s, w, lease.DateOf(now.Add(-ClockLeeway)), 0)
	return seat, err
}

// check implements Check. It rejects entitlements that had already expired on the cutoff date given in the "past"
// argument. The "until" argument is the end of the borrow period, or 0 if the seat is not borrowed.
func (v *Verifier) check(s *Statement, w Want, past, until lease.Date) (Seat, lease.Terms, error) {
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
	if !w.Item.Accept.Matches(l.Vendor, own.terms.Variant) {
		return Seat{}, lease.Terms{}, notGenuine("the seat of %s belongs to another vendor or edition than the requested one", w.Item.Feature)
	}
	paid, err := c.payment(l, own.terms.Draw)
	if err != nil {
		return Seat{}, lease.Terms{}, err
	}
	return Seat{Ref: w.Ref, Origin: own.originOf(l.Seats), Vendor: l.Vendor, Feature: pool.Feature, Version: pool.Version,
		Seats: l.Seats, BoundTo: cmp.Or(own.boundTo, paid.boundTo), MaxLeaseTime: lease.StricterBound(own.maxLeaseTime, paid.maxLeaseTime),
		EndAtExpiry: own.endAtExpiry || paid.endAtExpiry, payer: own.terms.Draw.Of, ownEnd: own.end(), paidEnd: paid.end()}, own.terms, nil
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

// chain holds the data needed to verify the licenses for one lease.
type chain struct {
	verifier  *Verifier
	statement *Statement
	vendor    string
	past      lease.Date
	until     lease.Date
}

// licensed holds the combined seats and terms of a pool's entitlements that the vendor signed.
type licensed struct {
	seats   int
	terms   lease.Terms
	origin  lease.Origin
	boundTo string
	// maxLeaseTime is the shortest maximum lease time among the entitlements.
	maxLeaseTime time.Duration
	// endAtExpiry is true if any entitlement has that term.
	endAtExpiry bool
	lines       []*lease.Entitlement
}

// originOf returns the license of a lease's seats.
func (sum *licensed) originOf(seats []int) lease.Origin {
	var bySeat lease.SeatAttributes
	for _, line := range sum.lines {
		bySeat.Add(line)
	}
	bySeat.Assign()
	origin := sum.origin
	if attributes, differ := bySeat.Of(seats); differ {
		origin.Attributes = attributes
	}
	return origin
}

// pooledTerms clears the license terms that older servers ignore. An older server puts entitlements into one pool even
// if these terms differ.
func pooledTerms(t lease.Terms) lease.Terms {
	t.MaxLeaseTime = 0
	t.NoBorrowReclaim = false
	t.EndAtExpiry = false
	t.NamedUsers = false
	return t
}

func seatsOf(line *lease.Entitlement) int {
	if line.Uncounted {
		return lease.MaxSeatNumber
	}
	return line.Count + line.Overdraft
}

// payment verifies that the vendor also licensed the license tokens or suite seats that a lease costs.
func (c *chain) payment(l *Lease, d lease.Draw) (licensed, error) {
	if d.Of == "" {
		return licensed{}, nil
	}
	if len(l.Pools) < 2 || l.Pools[1].Feature != d.Of {
		return licensed{}, notGenuine("a seat of %s also requires seats of %s, but none were checked out", l.Pools[0].Feature, d.Of)
	}
	return c.cover(&l.Pools[1], (len(l.Seats)*d.Cost+d.Per-1)/d.Per)
}

// cover checks that the vendor licensed enough seats in the pool. The argument n is the number of seats that the lease
// takes.
func (c *chain) cover(p *Pool, n int) (licensed, error) {
	sum, rejection := c.add(p)
	need := p.Highest
	if p.InUse > 0 { // after a pool shrinks, a valid seat can have a high number, so check the count of seats in use instead
		need = min(need, p.InUse)
	}
	need = max(need, n)
	switch {
	case need <= sum.seats:
		return sum, c.coverTerm(p, sum.lines, n, need)
	case rejection != nil:
		return sum, rejection
	case p.InUse > 0:
		return sum, noSeat("feature %s: seat %d is left over from a license that has expired or changed (%d in use, %d licensed)",
			p.Feature, p.Highest, p.InUse, sum.seats)
	}
	return sum, notGenuine("the server granted seat %d of %s, but the vendor licensed only %d", need, p.Feature, sum.seats)
}

// coverTerm handles entitlements that expire during a borrow period. After each expiry, the remaining entitlements
// must still cover the seats that are borrowed at that time. If the server does not report how many seats are
// borrowed, the "need" argument is used as that number. Grace days are not counted.
func (c *chain) coverTerm(p *Pool, lines []*lease.Entitlement, n, need int) error {
	for _, ending := range lines {
		if ending.Expiry == 0 || ending.Expiry >= c.until {
			continue
		}
		date := max(ending.Expiry, c.statement.Date)
		borrowed := need
		left := 0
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
		borrowed = max(borrowed, n)
		if borrowed > left {
			return notGenuine("the seat is borrowed beyond the expiry of its license: after %s, the vendor licenses %d of %s, but %d would be borrowed",
				date.Time().UTC().Format(time.DateTime), left, p.Feature, borrowed)
		}
	}
	return nil
}

// add totals the pool's entitlements that are valid and signed by the vendor. If any entitlement is rejected, the
// error gives the reason for the first one.
func (c *chain) add(p *Pool) (sum licensed, rejection error) {
	counted, known := map[string]bool{}, map[string]bool{}
	for _, named := range p.Lines {
		known[named.Serial] = known[named.Serial] || c.verifier.license(named.Licence) != nil
	}
	for _, named := range p.Lines {
		x := c.verifier.license(named.Licence)
		if x == nil && known[named.Serial] {
			continue // a copy of the license for another key of the vendor
		}
		if err := c.checkLicense(x, p); err != nil {
			rejection = cmp.Or(rejection, err)
			continue
		}
		if counted[named.Serial] {
			continue
		}
		// A package may list a component twice, once with an explicit version and once with the package's version.
		lines := x.bySerial[named.Serial]
		for i := range lines {
			line := &lines[i]
			sameFeature := line.Feature == p.Feature && line.Version == p.Version
			if !sameFeature || sum.seats > 0 && pooledTerms(line.Terms) != sum.terms {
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

func (sum *licensed) include(x *signedLicense, line *lease.Entitlement, key string) {
	sum.seats = min(sum.seats+seatsOf(line), lease.MaxSeatNumber)
	sum.terms = pooledTerms(line.Terms)
	sum.maxLeaseTime = lease.StricterBound(sum.maxLeaseTime, line.MaxLeaseTime)
	sum.lines = append(sum.lines, line)
	sum.endAtExpiry = sum.endAtExpiry || line.EndAtExpiry
	if x.Cluster == key {
		sum.boundTo = key
	}
	sum.origin.Include(&x.License, line)
}

func (c *chain) checkLicense(x *signedLicense, p *Pool) error {
	switch s := c.statement; {
	case x == nil || x.Vendor != c.vendor:
		return notGenuine("seat %d of %s comes from a license that this program's vendor did not sign", p.Highest, p.Feature)
	case len(x.Machines) > 0:
		return notGenuine("license %s is a machine license, so a license server cannot grant its seats", x.ID)
	case x.Tenant != s.Tenant:
		return notGenuine("license %s is for tenant %s", x.ID, x.Tenant)
	case x.Cluster != "" && x.Cluster != license.ClusterName(x.Cluster, s.Cluster, s.Key):
		return notGenuine("license %s is for another cluster", x.ID)
	case c.verifier.requireBound && x.Cluster != s.Key:
		return notGenuine("this program requires a license that is bound to the cluster's key (see seatkeeper license request), but %s is not bound to it", x.ID)
	}
	return nil
}

func (c *chain) checkDates(x *signedLicense, line *lease.Entitlement) error {
	switch at := line.StandingAt(c.statement.Date); {
	case at != lease.Valid && at != lease.InGrace:
		return notGenuine("license %s is not valid on the license server's current date", x.ID)
	case line.StandingAt(c.past) == lease.Expired:
		return notGenuine("license %s has expired according to this machine's clock, so either this clock or the license server's clock is wrong", x.ID)
	}
	return nil
}
