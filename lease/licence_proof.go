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

// addSource remembers where the seats of a line come from. One that has expired is still the origin
// of seats that are held from before.
func (st *poolState) addSource(x *Licence, line *Entitlement, s Standing) {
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
	// Borrowed is set for a borrowed lease. It counts the pool's borrowed seats now and at each later
	// date within the lease's term at which a license line ends.
	Borrowed []BorrowedSeats
}

// BorrowedSeats is how many seats of a pool are still borrowed at a date.
type BorrowedSeats struct {
	At    Calendar
	Seats int
}

// Backings lists the pool of a lease and then, if there is one, the pool of tokens or of the suite that
// pays for it. A lease that has ended has none.
func (b *Book) Backings(ref Ref) []Backing {
	slot := b.findLease(ref.ID)
	if slot == 0 || b.leases.At(slot).Token != ref.Token {
		return nil
	}
	l := b.leases.At(slot)
	list := []Backing{b.backing(b.poolAt(slot), b.seats(l.Group)[:l.Count], b.pinAt(slot))}
	if draw := b.drawOf[l.Group]; draw != 0 {
		d := b.draws.At(draw)
		list = append(list, b.backing(d.Pool, d.Seats, b.pinAt(slot)))
	}
	return list
}

func (b *Book) backing(pool uint32, seats []uint32, pin *Pin) Backing {
	p, st, highest := b.pools.At(pool), &b.state[pool], int(slices.Max(seats))
	return Backing{Feature: p.Feature, Version: p.Version, Sources: st.sources, Borrowed: b.borrowedDuring(pool, pin),
		Highest: highest, LeftOver: highest > st.total+max(st.overdraft, st.paidOverdraft), InUse: int(p.Charged)}
}

func (b *Book) borrowedDuring(pool uint32, pin *Pin) []BorrowedSeats {
	if pin == nil || pin.Kind != PinBorrowed {
		return nil
	}
	list := []BorrowedSeats{{b.Calendar(), b.borrowedAt(pool, b.Calendar())}}
	for _, line := range b.state[pool].expiring {
		if line.end > list[len(list)-1].At && line.end < pin.Until {
			list = append(list, BorrowedSeats{line.end, b.borrowedAt(pool, line.end)})
		}
	}
	return list
}

// Lines lists what the licence grants, one line for each pool: a package has one for each component,
// a suite one more for its own seats.
func (x *Licence) Lines() (lines []Entitlement) {
	x.eachLine(func(line *Entitlement, _ string) { lines = append(lines, *line) })
	return lines
}

// ClusterSeed is the private half of the cluster key, whose public half vendors sign licences for.
// It is part of the state, so it survives nodes and is in backups. Zero means that there is none yet.
type ClusterSeed [32]byte

// String keeps the seed out of whatever prints it.
func (ClusterSeed) String() string { return "cluster key" }

// GoString does so for %#v.
func (s ClusterSeed) GoString() string { return s.String() }

// SetClusterKey gives the cluster its key, which is made outside because the rules know no chance.
// A key that is there stays: licences may be bound to it.
type SetClusterKey struct{ Seed ClusterSeed }

func (SetClusterKey) isCommand() {}

// offerClusterKey makes seed the key of a ledger that has none.
func (b *Book) offerClusterKey(seed ClusterSeed) {
	if b.clusterSeed == (ClusterSeed{}) {
		b.clusterSeed = seed
	}
}

// ClusterSeed is for signing only; ok is false while the cluster has no key.
func (b *Book) ClusterSeed() (seed ClusterSeed, ok bool) {
	return b.clusterSeed, b.clusterSeed != ClusterSeed{}
}

// ClusterSeed gives the key of a frozen ledger.
func (f *Frozen) ClusterSeed() (seed ClusterSeed, ok bool) {
	return f.t.clusterSeed, f.t.clusterSeed != ClusterSeed{}
}

// ClusterSeed sets the cluster key.
func (l *Loader) ClusterSeed(seed ClusterSeed) {
	if _, twice := l.b.ClusterSeed(); twice || seed == (ClusterSeed{}) {
		l.fail("the cluster key is empty or comes twice")
	}
	l.b.clusterSeed = seed
}

// Generation counts how often the fencing tokens were lifted: it rises with each restore and recovery.
func (b *Book) Generation() uint64 { return uint64(b.Floor) / generation }
