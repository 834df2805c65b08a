package report

import (
	"cmp"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
)

// A block is what lmstat prints about one feature of one server.
type block struct {
	server, feature string
	daemon          string // the vendor daemon above the block, if there is only one
	hasHeader       bool
	total, inUse    int       // from the header, whose seats in use include the unused reservations
	terms           []license // the pools that are in use, without their seats
	parts           []license // the pools, if lmstat was run with --no-user-info
	clients         []client
	reservations    []reservation
	lines           []int // indexes into Report.Lines
}

// A license describes some seats of a feature.
type license struct {
	version, vendor string
	seats, inUse    int
	expiry
}

// A client is a line about a holder or a queued request.
type client struct {
	Holder
	queued bool
	words  []string // user, host and display; nil if the report does not name the user
	line   int      // index into Report.Lines
}

type reservation struct {
	Reservation
	version string
}

// A table holds the unexpired rows of lmstat -i, by feature.
type table map[string]*featureRows

type featureRows struct {
	byVendor map[string]*rows
	only     *rows // set if all rows have the same vendor
}

// rows are the licenses of one vendor for one feature.
type rows struct {
	licenses []license
	highest  string
	blocks   int // the number of blocks that the rows can describe
}

func (t table) add(feature string, row license) {
	if t[feature] == nil {
		t[feature] = &featureRows{byVendor: map[string]*rows{}}
	}
	f := t[feature]
	if f.byVendor[row.vendor] == nil {
		f.byVendor[row.vendor] = &rows{}
	}
	r := f.byVendor[row.vendor]
	r.licenses, r.highest = append(r.licenses, row), higher(r.highest, row.version)
	f.only = nil
	if len(f.byVendor) == 1 {
		f.only = r
	}
}

// tables holds each table under the name of the server that it follows.
type tables map[string]table

// rowsOf returns the rows for a feature, or nil. If the report has only one table, that table covers all servers.
func (all tables) rowsOf(server, vendor, feature string) *rows {
	t := all[server]
	if len(all) == 1 {
		for _, only := range all {
			t = only
		}
	}
	if f := t[feature]; f != nil {
		return cmp.Or(f.only, f.byVendor[vendor])
	}
	return nil
}

func (p *lmstat) finish() {
	p.endSection()
	p.nameClients()
	type described struct {
		*block
		key  poolKey
		rows *rows
	}
	var blocks []described
	seen := map[poolKey]bool{}
	for _, b := range p.blocks {
		// The daemon comes first, because a feature names its own vendor only while it is in use.
		key := poolKey{server: b.server, vendor: b.daemon, feature: b.feature}
		for _, l := range slices.Concat(b.parts, b.terms) {
			key.vendor = cmp.Or(key.vendor, l.vendor)
		}
		rows := p.tables.rowsOf(b.server, key.vendor, b.feature)
		if rows != nil {
			key.vendor = cmp.Or(key.vendor, rows.licenses[0].vendor)
		}
		if seen[key] { // a license search path can reach the same server twice
			for _, i := range b.lines {
				p.Lines[i].Fate, p.Lines[i].Becomes = Skipped, cmp.Or(b.server, "the server")+" has already listed this feature"
			}
			continue
		}
		seen[key] = true
		if rows != nil {
			rows.blocks++
		}
		blocks = append(blocks, described{b, key, rows})
	}
	for _, b := range blocks {
		p.addPools(b.pools(b.key, b.rows))
	}
}

// pools turns a block into one pool for each version if the seats of each version are known, and otherwise into one
// pool without a version.
func (b *block) pools(key poolKey, table *rows) []*draft {
	licenses, highest := b.parts, ""
	if table != nil {
		highest = table.highest
		if licenses == nil && table.blocks == 1 { // the table does not say which of several servers has a license
			licenses = table.licenses
		}
	}
	total, inUse := b.seats()
	sum, versioned := 0, len(licenses) > 0
	for _, l := range licenses {
		sum, versioned = sum+l.seats, versioned && l.version != ""
	}
	var pools drafts
	if len(licenses) > 0 && min(sum, lease.MaxCount) == min(total, lease.MaxCount) {
		for _, l := range licenses {
			if versioned {
				key.version = l.version
			}
			pool := pools.get(key)
			pool.addSeats(l.seats, l.expiry)
			pool.inUse += l.inUse
		}
	} else {
		var earliest expiry
		for _, l := range slices.Concat(licenses, b.terms) {
			if l.known && (!earliest.known || compareEnds(l.at, earliest.at) < 0) {
				earliest = l.expiry
			}
		}
		pools.get(key).addSeats(total, earliest)
	}
	if pool := pools.all[0]; pool.Version == "" {
		for _, l := range slices.Concat(licenses, b.terms) {
			highest = higher(highest, l.version)
		}
		pool.Highest = highest
	}
	slices.SortFunc(pools.all, func(a, b *draft) int { return lease.CompareVersions(a.Version, b.Version) })
	b.distribute(pools.all, inUse)
	return pools.all
}

// seats returns the block's total, and its seats in use without the unused reservations.
func (b *block) seats() (total, inUse int) {
	if !b.hasHeader {
		for _, part := range b.parts {
			total, inUse = total+part.seats, inUse+part.inUse
		}
		return total, inUse
	}
	reserved := 0
	for _, r := range b.reservations {
		reserved += r.Seats
	}
	if reserved > b.inUse { // this header evidently does not count them
		return b.total, b.inUse
	}
	return b.total, b.inUse - reserved
}

// distribute assigns the block's holders, queued requests and reservations to its pools, which are sorted by version.
func (b *block) distribute(pools []*draft, inUse int) {
	// poolOf returns the pool with the lowest version that can serve a version. If there is none, or if the version is
	// unknown, it returns the pool with the highest version.
	poolOf := func(version string) *draft {
		i, _ := slices.BinarySearchFunc(pools, version, func(d *draft, v string) int { return lease.CompareVersions(d.Version, v) })
		if version == "" || i == len(pools) {
			i = len(pools) - 1
		}
		return pools[i]
	}
	var holders []Holder
	for _, c := range b.clients {
		if c.queued {
			pool := poolOf(cmp.Or(c.PoolVersion, c.Version))
			pool.Queue = append(pool.Queue, Waiter{c.User, c.Host, c.Version, c.Count})
		} else {
			holders = append(holders, c.Holder)
		}
	}
	for _, h := range dropSharedSeats(holders, inUse) {
		pool := poolOf(cmp.Or(h.PoolVersion, h.Version))
		pool.Holders = append(pool.Holders, h)
	}
	for _, r := range b.reservations {
		pool := poolOf(r.version)
		pool.Reservations = append(pool.Reservations, r.Reservation)
	}
	for _, pool := range pools {
		pool.inUse = max(pool.inUse, pool.InUse())
		inUse -= pool.inUse
	}
	// The version of the remaining seats is unknown. They are taken from the highest versions first, so that no request
	// gets a seat that may be in use.
	for _, pool := range slices.Backward(pools) {
		n := max(min(inUse, pool.Total-pool.inUse-pool.Reserved()), 0)
		pool.inUse, inUse = pool.inUse+n, inUse-n
	}
	pools[len(pools)-1].inUse += max(inUse, 0)
}
