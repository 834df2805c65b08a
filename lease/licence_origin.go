package lease

import (
	"cmp"
	"slices"
)

// Origin says whose seats a pool has. Its seats are not told apart, so of several licences it names
// the one that ends last. Once the last licence of a pool is removed or superseded, only Variant is left.
type Origin struct {
	Licence string
	// Customer is the licence's tenant where it names no customer.
	Customer string
	Variant  string
	// End is the first instant after the last day, without days of grace; 0: never.
	End Calendar
}

// Include takes one more line of a licence into account.
func (o *Origin) Include(x *Licence, line *Entitlement) {
	if o.Licence == "" || o.End != 0 && (line.Expiry == 0 || line.Expiry > o.End) {
		*o = Origin{Licence: x.ID, Customer: cmp.Or(x.Customer, x.Tenant), Variant: line.Variant, End: line.Expiry}
	}
}

// Source is an entitlement that gives a pool seats now. Installed licences are never written into,
// so it may be kept.
type Source struct {
	Licence *Licence
	Serial  string
}

// noteSource remembers where the seats of a line come from. One that has expired is still the origin
// of seats that are held from before.
func (st *poolState) noteSource(x *Licence, line *Entitlement, s Standing) {
	if s == NotYet || s == Superseded {
		return
	}
	st.origin.Include(x, line)
	if s != Expired {
		st.sources = append(st.sources, Source{x, line.Serial})
	}
}

// Backing is what licenses the seats that a lease takes of one pool.
type Backing struct {
	Feature, Version string
	Sources          []Source
	// Highest is the highest number among these seats.
	Highest int
	// LeftOver says that the sources have no such number: the seat was taken when there were more.
	// InUse is how many seats of the pool are charged.
	LeftOver bool
	InUse    int
}

// Backings lists the pool of a lease and then, if there is one, the pool of tokens or of the suite that
// pays for it. A lease that has ended has none.
func (b *Book) Backings(ref Ref) []Backing {
	slot := b.findLease(ref.ID)
	if slot == 0 || b.leases.At(slot).Token != ref.Token {
		return nil
	}
	l := b.leases.At(slot)
	list := []Backing{b.backing(b.poolAt(slot), b.seats(l.Group)[:l.Count])}
	if draw := b.drawOf[l.Group]; draw != 0 {
		d := b.draws.At(draw)
		list = append(list, b.backing(d.Pool, d.Seats))
	}
	return list
}

func (b *Book) backing(pool uint32, seats []uint32) Backing {
	p, st, highest := b.pools.At(pool), &b.state[pool], int(slices.Max(seats))
	return Backing{Feature: p.Feature, Version: p.Version, Sources: st.sources,
		Highest: highest, LeftOver: highest > st.total+st.overdraft, InUse: int(p.Charged)}
}

// Lines lists what the licence grants, one line for each pool: a package has one for each component,
// a suite one more for its own seats.
func (x *Licence) Lines() (lines []Entitlement) {
	x.eachLine(func(line *Entitlement, _ string) { lines = append(lines, *line) })
	return lines
}
