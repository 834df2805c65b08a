package checker

import (
	"cmp"
	"slices"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

type seatKey struct {
	feature, version string
	number           int
}

// CheckFencing implements check C4, on fencing tokens. Each grant of a seat must have a higher fencing token than all
// earlier grants of that seat, both in the log and in the responses. The mock resource that clients write to must never
// accept a lower token after a higher one.
func CheckFencing(r *Run) Verdict {
	vb := newVerdictBuilder("C4", "fencing tokens increase")
	grants := r.tokensInLog(vb)
	r.tokensInResponses(vb)
	writes := r.writes(vb)
	return vb.done("%d grants in the log, %d writes to guarded resources", grants, writes)
}

func (r *Run) tokensInLog(vb *verdictBuilder) int {
	last := map[seatKey]uint64{}
	known := map[uint64]bool{}
	grants := 0
	for _, e := range r.log.Entries {
		for i := range e.Commands {
			c := &e.Commands[i]
			if c.Kind != history.KindCheckout {
				continue
			}
			for _, x := range c.Result.Leases {
				if known[x.ID] {
					continue
				}
				known[x.ID] = true
				grants++
				vb.checked++
				for _, n := range x.Seats {
					k := seatKey{x.Feature, x.Version, n}
					if x.Token <= last[k] {
						vb.violation("entry %d: seat %d of %s is granted with fencing token %d, which is not higher than the earlier token %d", e.Index, n, x.Feature, x.Token, last[k])
					}
					last[k] = max(last[k], x.Token)
				}
			}
		}
	}
	return grants
}

// tokensInResponses checks that a grant has a higher fencing token than every grant of the same seat that completed
// before the request was sent.
func (r *Run) tokensInResponses(vb *verdictBuilder) {
	type grant struct {
		asked, answered int64
		x               history.Lease
	}
	bySeat := map[seatKey][]grant{}
	var order []seatKey
	for _, p := range r.Pairs {
		if !p.OK() {
			continue
		}
		v, ok := p.Done.Value.(*history.Checkout)
		if !ok || v.Replayed {
			continue
		}
		for _, x := range v.Leases {
			vb.checked++
			for _, n := range x.Seats {
				k := seatKey{x.Feature, x.Version, n}
				if bySeat[k] == nil {
					order = append(order, k)
				}
				bySeat[k] = append(bySeat[k], grant{p.Invoke.Time, p.Done.Time, x})
			}
		}
	}
	for _, k := range order {
		asked := bySeat[k] // in invocation order, like r.Pairs
		answered := slices.Clone(asked)
		slices.SortStableFunc(answered, func(a, b grant) int { return cmp.Compare(a.answered, b.answered) })
		var high grant
		next := 0
		for _, g := range asked {
			for ; next < len(answered) && answered[next].answered < g.asked; next++ {
				if answered[next].x.Token > high.x.Token {
					high = answered[next]
				}
			}
			if g.x.ID != high.x.ID && g.x.Token <= high.x.Token {
				vb.violation("seat %d of %s: lease %d was granted with fencing token %d, but the earlier lease %d had token %d", k.number, k.feature, g.x.ID, g.x.Token, high.x.ID, high.x.Token)
			}
		}
	}
}

// writes checks that each mock resource accepted and rejected the right fencing tokens, in the order in which the
// resource processed the writes.
func (r *Run) writes(vb *verdictBuilder) int {
	byResource := map[string][]*history.Op{}
	var order []string
	for _, p := range r.Pairs {
		if !p.OK() {
			continue
		}
		if v, ok := p.Done.Value.(*history.Write); ok {
			if byResource[v.Resource] == nil {
				order = append(order, v.Resource)
			}
			byResource[v.Resource] = append(byResource[v.Resource], p.Done)
		}
	}
	n := 0
	for _, name := range order {
		list := byResource[name]
		slices.SortStableFunc(list, func(a, b *history.Op) int {
			return cmp.Compare(a.Value.(*history.Write).Order, b.Value.(*history.Write).Order)
		})
		var high uint64
		for _, op := range list {
			v := op.Value.(*history.Write)
			n++
			vb.checked++
			if v.Result == history.Accepted && v.Token < max(high, v.Highest) {
				vb.violation("operation %d: resource %s accepted fencing token %d after token %d", op.Index, name, v.Token, max(high, v.Highest))
			}
			if v.Result == history.Rejected && v.Highest != 0 && v.Token >= v.Highest {
				vb.violation("operation %d: resource %s rejected fencing token %d, although the highest token that it had seen is %d", op.Index, name, v.Token, v.Highest)
			}
			if v.Result == history.Accepted {
				high = max(high, v.Token)
			}
		}
	}
	return n
}
