package plan

import (
	"cmp"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
)

// assumedCharges is the first number for a seat that is only assumed to be shared. The ledger's numbers are lower, and those
// of debug logs are higher.
const assumedCharges = 1 << 30

// WithSharedSeats returns a copy of the input in which the leases without a sharing rule share a seat by user and host. It
// returns nil if none of them overlap. The second result is Need.DeniedHolders for a period. Call the method before NewModel.
func (in *Input) WithSharedSeats(from, to lease.Date) (shared *Input, deniedHolders int64) {
	if !slices.ContainsFunc(in.records.list, func(r record) bool { return r.mayShare }) {
		return nil, 0
	}
	in.records.identify()
	list := slices.Clone(in.records.list)
	slices.SortFunc(list, func(a, b record) int { return cmp.Or(cmp.Compare(a.start, b.start), cmp.Compare(a.date, b.date)) })
	last := map[requester]*record{} // the lease that ends last
	clients := map[*client]*client{}
	overlaps := false
	for i := range list {
		r := &list[i]
		if clients[r.who] == nil { // a model changes its clients
			clients[r.who] = new(*r.who)
		}
		r.who = clients[r.who]
		held := last[r.who.requester]
		holds := held != nil && r.start < held.date
		switch {
		case r.mayShare:
			r.charge = assumedCharges + uint32(i)
			if holds {
				r.charge = held.charge
				overlaps = true
			}
			if !holds || r.date > held.date {
				last[r.who.requester] = r
			}
		case holds && r.unmet && r.result == deniedForSeats && r.who.count <= held.who.count && from <= r.date && r.date < to:
			deniedHolders++
		}
	}
	if overlaps {
		shared = new(*in)
		shared.records = records{list: list, dropped: in.records.dropped}
	}
	return shared, deniedHolders
}
