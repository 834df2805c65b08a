package report

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// A draft is a pool that is still being parsed. The ID of each of its holders is the text that identifies the checkout
// in the report.
type draft struct {
	Pool
	inUse int // the seats in use according to the server, without unused reservations
}

// drafts is a list of pools that can be looked up by key.
type drafts struct {
	all   []*draft
	byKey map[poolKey]*draft
}

type poolKey struct{ server, vendor, feature, version string }

func (d *drafts) find(k poolKey) *draft {
	k.version = versionKey(k.version)
	return d.byKey[k]
}

// get returns the pool with the key, and creates it if necessary.
func (d *drafts) get(k poolKey) *draft {
	p := d.find(k)
	if p == nil {
		p = &draft{Pool: Pool{Server: k.server, Vendor: k.vendor, Feature: k.feature, Version: k.version, Total: NoTotal}}
		if d.byKey == nil {
			d.byKey = map[poolKey]*draft{}
		}
		k.version = versionKey(k.version)
		d.all, d.byKey[k] = append(d.all, p), p
	}
	return p
}

func (r *Report) addPools(all []*draft) {
	for _, d := range all {
		d.Total = r.limit(d.Total, "the total of %s was", d.Feature)
		d.inUse = r.limit(d.inUse, "the seats in use of %s were", d.Feature)
		for i := range d.Queue {
			d.Queue[i].Count = r.limit(d.Queue[i].Count, "a queued request for %s was", d.Feature)
		}
		d.Ends = mergeEnds(d.Ends, d.Total)
		d.Reservations = mergeReservations(d.Reservations)
		for i := range d.Reservations {
			d.Reservations[i].Seats = r.limit(d.Reservations[i].Seats, "a reservation of %s was", d.Feature)
		}
		d.Holders = dropSharedSeats(d.Holders, d.inUse)
		if rest := d.inUse - d.InUse(); rest > 0 {
			d.Holders = append(d.Holders, Holder{User: Unlisted, Count: rest})
		}
		identify(d.Holders)
		r.Pools = append(r.Pools, d.Pool)
	}
}

// limit lowers a count to the cluster's limit, with a warning that begins with the formatted subject.
func (r *Report) limit(count int, subject, feature string) int {
	if count > lease.MaxCount {
		r.Warnings = append(r.Warnings, fmt.Sprintf(subject+" lowered to %d, which is the most that a pool can have", feature, lease.MaxCount))
	}
	return min(count, lease.MaxCount)
}

func (d *draft) addSeats(seats int, e expiry) {
	d.Total = max(d.Total, 0) + seats
	if e.known && seats > 0 {
		d.Ends = append(d.Ends, End{seats, e.at})
	}
}

func describeSeats(feature string, total, inUse int) string {
	s := fmt.Sprintf("%s: %d total, %d in use", feature, total, inUse)
	if inUse > total {
		s += fmt.Sprintf(", which is %d more than the total", inUse-total)
	}
	return s
}

func describeHolder(feature string, h Holder) string {
	return feature + ": " + strconv.Itoa(h.Count) + " for " + h.Name()
}

// mergeEnds sorts the ends, and merges those at the same time. It returns nil if the expiry of some seats is unknown.
func mergeEnds(ends []End, total int) (merged []End) {
	slices.SortFunc(ends, func(a, b End) int { return compareEnds(a.At, b.At) })
	var last time.Time
	for _, e := range ends {
		e.Seats = min(e.Seats, total)
		if e.Seats == 0 {
			break
		}
		total -= e.Seats
		if merged != nil && e.At.Equal(last) {
			merged[len(merged)-1].Seats += e.Seats
		} else {
			merged, last = append(merged, e), e.At
		}
	}
	if total != 0 {
		return nil
	}
	return merged
}

func mergeReservations(all []Reservation) (merged []Reservation) {
	index := map[Reservation]int{}
	for _, r := range all {
		owner := Reservation{Type: r.Type, Name: r.Name}
		if i, ok := index[owner]; ok {
			merged[i].Seats += r.Seats
		} else if r.Seats > 0 {
			index[owner], merged = len(merged), append(merged, r)
		}
	}
	return merged
}

// dropSharedSeats reduces the holders' seats to at most inUse. They can have too many seats, because the report has a
// separate line for each process that shares a seat. Extra seats are removed first from lines that have the same user
// and host as an earlier line. If that is not enough, they are removed from lines with a repeated host, then from lines
// with a repeated user, and finally from the last lines.
func dropSharedSeats(holders []Holder, inUse int) []Holder {
	excess := -inUse
	for _, h := range holders {
		excess += h.Count
	}
	for _, group := range []func(Holder) string{Holder.Name, func(h Holder) string { return cmp.Or(h.Host, h.User) }, func(h Holder) string { return h.User }} {
		largest := map[string]int{}
		for i := 0; i < len(holders) && excess > 0; i++ {
			h := &holders[i]
			shared := min(excess, h.Count, largest[group(*h)])
			largest[group(*h)] = max(largest[group(*h)], h.Count)
			h.Count, excess = h.Count-shared, excess-shared
		}
	}
	for i := len(holders) - 1; excess > 0; i-- {
		n := min(excess, holders[i].Count)
		holders[i].Count, excess = holders[i].Count-n, excess-n
	}
	return slices.DeleteFunc(holders, func(h Holder) bool { return h.Count == 0 })
}

// identify replaces the text in each holder's ID by a digest of that text and the count. Holders with the same digest
// are numbered.
func identify(holders []Holder) {
	seen := map[string]int{}
	for i := range holders {
		h := &holders[i]
		id := digest(strconv.Itoa(h.Count) + " " + h.ID)
		seen[id]++
		h.ID = id + "-" + strconv.Itoa(seen[id])
	}
}
