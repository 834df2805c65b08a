package history

import (
	"cmp"
	"slices"
)

// Belief is a continuous interval during which one client believed that it held one lease.
type Belief struct {
	Client  string // Op.Client
	Session string
	Lease   Lease // as described in the latest response that confirmed the lease
	// From is when the first response that confirmed the lease arrived. To is when the client stopped relying on
	// the lease, because of a release, a reported loss or the lease's deadline.
	From, To int64
	// Op is the history index of the interval's first Believe record. Cause is why the client stopped relying on the
	// lease. Cause is empty if the lease reached its deadline.
	Op    int64
	Cause string
}

type believer struct {
	client, session string
	id              uint64
}

// Beliefs builds the intervals in which clients believed they held leases, sorted by start time. Each interval lasts
// until the lease's deadline, unless a Lost record ends the interval earlier.
func Beliefs(ops []Op) []Belief {
	var out []Belief
	open := map[believer]int{}
	for i := range ops {
		op := &ops[i]
		switch v := op.Value.(type) {
		case *Believe:
			k := believer{op.Client, op.Session, v.Lease.ID}
			if at, ok := open[k]; ok && v.At < out[at].To {
				out[at].To = max(out[at].To, v.Until)
				out[at].Lease = v.Lease
				continue
			}
			if v.Until <= v.At {
				continue // the response arrived after the deadline that it announced
			}
			open[k] = len(out)
			out = append(out, Belief{Client: op.Client, Session: op.Session, Lease: v.Lease, From: v.At, To: v.Until, Op: op.Index})
		case *Lost:
			k := believer{op.Client, op.Session, v.ID}
			if at, ok := open[k]; ok {
				if v.At < out[at].To {
					out[at].To, out[at].Cause = max(v.At, out[at].From), v.Cause
				}
				delete(open, k)
			}
		}
	}
	out = slices.DeleteFunc(out, func(b Belief) bool { return b.To <= b.From })
	slices.SortStableFunc(out, func(a, b Belief) int { return cmp.Compare(a.From, b.From) })
	return out
}
