package checker

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// CheckOnce implements check C6, deduplication of requests. Each request must take effect at most once. A
// linearizability check cannot detect a duplicate grant after a reconnection, because the duplicate looks like a legal
// grant to another client. CheckOnce therefore compares the number of each client's grants with the number of its
// requests.
//
// In the log, each combination of session, incarnation and sequence number takes effect once. A session has at most one
// lease per pool, with the requested count. A client must not get more grants than it requested, counted across all
// sessions with the client's instance ID.
//
// All responses to one request must name the same lease. A second lease is allowed only if the first lease had ended
// before a restarted client repeated the request.
func CheckOnce(r *Run) Verdict {
	vb := newVerdictBuilder("C6", "each request takes effect once")
	again := r.onceInResponses(vb)
	grants := r.onceInLog(vb, again)
	return vb.done("%d grants matched to client requests", grants)
}

// holder identifies one session's lease in one pool.
type holder struct{ session, feature, version string }

type numbered struct {
	session          string
	incarnation, seq uint64
}

// perClient is a map key that combines a client's name with a feature.
type perClient struct{ client, feature string }

// granted is a lease and the log entry that created it.
type granted struct{ entry, lease uint64 }

func (r *Run) onceInLog(vb *verdictBuilder, again map[perClient]int) int {
	effects := map[numbered]uint64{}
	held := map[holder]uint64{}
	where := map[uint64]holder{}
	grants := map[perClient][]granted{}
	clientRequests, got := r.clientRequests(), map[clientRequest]uint64{}
	newest := map[string]uint64{}    // the lease from each session's last checkout
	endedBefore := map[uint64]bool{} // leases that had ended when their session's next checkout was refused
	total := 0
	for _, e := range r.log.Entries {
		release(r.log.ended[e.Index], held, where) // reclaimed leases end before the entry's grants
		for i := range e.Commands {
			c := &e.Commands[i]
			if id := newest[c.Session]; id != 0 && c.Kind == history.KindCheckout && !e.Stale {
				endedBefore[id] = c.Result.Reason != "" && held[where[id]] != id
				delete(newest, c.Session)
			}
			if c.Kind == history.KindCheckout && c.Result.Reason == "" && !e.Stale {
				fresh := 0
				for n, x := range c.Result.Leases {
					if _, known := where[x.ID]; known {
						continue
					}
					fresh++
					h := holder{c.Session, x.Feature, x.Version}
					if other, ok := held[h]; ok {
						vb.violation("entry %d: session %s gets lease %d of %s, but already holds lease %d of that feature", e.Index, c.Session, x.ID, x.Feature, other)
					}
					if n < len(c.Items) && (x.Count != c.Items[n].Count || len(x.Seats) != c.Items[n].Count) {
						vb.violation("entry %d: session %s requested %d of %s, but got %d", e.Index, c.Session, c.Items[n].Count, x.Feature, max(x.Count, len(x.Seats)))
					}
					held[h], where[x.ID], newest[c.Session] = x.ID, h, x.ID
					if w, ok := clientRequests[numbered{c.Session, c.Incarnation, c.Seq}]; ok {
						w.feature = x.Feature
						if other := got[w]; other != 0 && held[where[other]] == other {
							vb.violation("entry %d: request %s of client %s gets lease %d of %s, but still holds lease %d from the same request", e.Index, w.request, w.client, x.ID, x.Feature, other)
						}
						got[w] = x.ID
					}
					if k := (perClient{c.InstanceID, x.Feature}); !r.log.undone(e.Index, math.MaxUint64) {
						grants[k] = append(grants[k], granted{e.Index, x.ID}) // a grant that a restore undid may be requested again
					}
				}
				total += fresh
				vb.checked++
				if k := (numbered{c.Session, c.Incarnation, c.Seq}); c.Seq != 0 && fresh > 0 {
					if at, twice := effects[k]; twice && !r.log.undone(at, e.Index) {
						vb.violation("entry %d: request %d of session %s is granted again, after its first grant at entry %d", e.Index, c.Seq, c.Session, at)
					}
					effects[k] = e.Index
				}
			}
			release(c.Result.Released, held, where)
		}
		release(r.log.ended[e.Index], held, where)
	}
	r.perClient(vb, grants, again, endedBefore)
	return total
}

// clientRequest identifies one client's request for a feature, across retries and sessions.
type clientRequest struct{ client, request, feature string }

// clientRequests maps the session, incarnation and sequence number of each checkout to the client request that sent it.
func (r *Run) clientRequests() map[numbered]clientRequest {
	list := map[numbered]clientRequest{}
	for _, p := range r.Pairs {
		if op := p.Invoke; op.F == history.FCheckout && op.Session != "" && op.Seq != 0 && op.Request != "" {
			list[numbered{op.Session, op.Incarnation, op.Seq}] = clientRequest{client: op.Client, request: op.Request}
		}
	}
	return list
}

func release(list []history.AuditEnded, held map[holder]uint64, where map[uint64]holder) {
	for _, x := range list {
		if h, ok := where[x.ID]; ok && held[h] == x.ID {
			delete(held, h)
		}
	}
}

// perClient checks that no client got more grants than it requested. A client may get one grant for each request that
// was not definitely refused. A repeated request may get another grant if its first lease had already ended.
//
// A waiting request makes several attempts. If the response to its grant is lost, and the lease ends before the next
// attempt, the request can be refused although it was granted once.
func (r *Run) perClient(vb *verdictBuilder, grants map[perClient][]granted, again map[perClient]int, endedBefore map[uint64]bool) {
	refusedWaits := map[perClient]int{}
	asked := map[perClient]map[string]bool{}
	refused := map[perClient]map[string]bool{} // requests with an attempt that was definitely refused
	for _, p := range r.Pairs {
		v, ok := p.Invoke.Value.(*history.Checkout)
		if !ok || p.Invoke.Client == "" {
			continue
		}
		request := p.Invoke.Request
		if request == "" {
			request = fmt.Sprint("operation ", p.Invoke.Index)
		}
		for _, it := range v.Items {
			k := perClient{p.Invoke.Client, it.Feature}
			if asked[k] == nil {
				asked[k], refused[k] = map[string]bool{}, map[string]bool{}
			}
			if p.Failed() || p.OK() && neverGranted(history.ResultOf(p.Done.Value)) {
				if refused[k][request] = true; v.WaitMS > 0 {
					refusedWaits[k]++
				}
				continue
			}
			asked[k][request] = true
		}
	}
	var keys []perClient
	for k := range grants {
		if asked[k] != nil || refused[k] != nil {
			keys = append(keys, k)
		}
	}
	slices.SortFunc(keys, func(a, b perClient) int {
		return cmp.Or(cmp.Compare(a.client, b.client), cmp.Compare(a.feature, b.feature))
	})
	told := r.reportedLeases()
	for _, k := range keys {
		lost := 0
		for _, g := range grants[k] {
			if endedBefore[g.lease] && !told[g.lease] {
				lost++
			}
		}
		if n, most := len(grants[k]), len(asked[k])+again[k]+min(lost, refusedWaits[k]); n > most {
			vb.violation("client %s was granted %s %d times, but its requests allow at most %d%s", k.client, k.feature, n, most, describeUnreported(grants[k], told))
		}
	}
}

// reportedLeases returns the leases that a checkout response mentions.
func (r *Run) reportedLeases() map[uint64]bool {
	told := map[uint64]bool{}
	for _, p := range r.Pairs {
		if v, ok := p.Invoke.Value.(*history.Checkout); ok && v != nil && p.OK() {
			for _, x := range p.Done.Value.(*history.Checkout).Leases {
				told[x.ID] = true
			}
		}
	}
	return told
}

func describeUnreported(list []granted, told map[uint64]bool) string {
	text := ""
	for _, g := range list {
		if !told[g.lease] {
			text += fmt.Sprintf("; no response reported lease %d from entry %d", g.lease, g.entry)
		}
	}
	return text
}

// neverGranted reports whether a result proves that the request got no seats. The result "fenced" proves nothing,
// because a retry also gets "fenced" if the first attempt was granted and its lease has since ended.
func neverGranted(r history.Result) bool { return r.Refused() && r != history.Fenced }

// onceInResponses checks that all responses to one request name the same lease for each feature. The returned map
// counts the repeated requests that got a new lease because their first lease had ended.
func (r *Run) onceInResponses(vb *verdictBuilder) (again map[perClient]int) {
	again = map[perClient]int{}
	ended := map[uint64]uint64{} // index of the entry in which each lease ended
	for index, list := range r.log.ended {
		for _, x := range list {
			if x.Reason != "normal" { // a client does not repeat a request after checking in its lease
				ended[x.ID] = index
			}
		}
	}
	type requestKey struct{ client, request, feature, version string }
	first := map[requestKey]history.Lease{}
	for _, p := range r.Pairs {
		if !p.OK() || p.Invoke.Request == "" {
			continue
		}
		v, ok := p.Done.Value.(*history.Checkout)
		if !ok {
			continue
		}
		asked := 0
		for _, it := range v.Items {
			asked += it.Count
		}
		got := 0
		for _, x := range v.Leases {
			vb.checked++
			got += max(x.Count, len(x.Seats))
			k := requestKey{p.Invoke.Client, p.Invoke.Request, x.Feature, x.Version}
			old, ok := first[k]
			switch end := ended[old.ID]; {
			case !ok || old.ID == x.ID:
			case end != 0 && end <= p.Done.RaftIndex: // for example, an operator revoked the first lease while the client was down
				again[perClient{p.Invoke.Client, x.Feature}]++
			default:
				vb.violation("operation %d: request %s of %s got lease %d of %s, but had already got lease %d", p.Done.Index, p.Invoke.Request, p.Invoke.Client, x.ID, x.Feature, old.ID)
			}
			first[k] = x
		}
		if got > asked {
			vb.violation("operation %d: %s requested a seat count of %d, but got %d", p.Done.Index, p.Invoke.Client, asked, got)
		}
	}
	return again
}
