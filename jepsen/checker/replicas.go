package checker

import (
	"cmp"
	"slices"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// CheckReplicas implements check C7, agreement between replicas. At any given log index, all nodes must have the same
// running hash of the applied entries. The compared hashes come from running nodes, from snapshots, and from a fresh
// replay of each node's log.
func CheckReplicas(r *Run) Verdict {
	vb := newVerdictBuilder("C7", "replicas are equal")
	type seen struct{ hash, by string }
	known := map[uint64]seen{}
	compared := 0
	look := func(index uint64, hash, by string) {
		if hash == "" || index == 0 {
			return
		}
		old, ok := known[index]
		if !ok {
			known[index] = seen{hash, by}
			return
		}
		compared++
		vb.checked++
		if old.hash != hash {
			vb.violation("at index %d, %s has the hash %.16s, but %s has %.16s", index, old.by, old.hash, by, hash)
		}
	}
	first := map[uint64]*history.Entry{}
	for _, a := range sortedAudits(r.Audits) {
		for i := range a.Entries {
			e := &a.Entries[i]
			if !e.Stale { // an entry from a deposed leader changes nothing, so it repeats the previous hash
				look(e.Index, e.Hash, a.Node)
			}
			if e.Snapshot {
				continue
			}
			if e.Told != "" {
				vb.violation("entry %d: %s computed the hash %.16s when it applied the entry, but %.16s when its log was replayed", e.Index, a.Node, e.Told, e.Hash)
			}
			if o := first[e.Index]; o == nil {
				first[e.Index] = e
			} else if o.Term != e.Term || o.Stale != e.Stale || o.NowNS != e.NowNS || len(o.Commands) != len(e.Commands) {
				vb.violation("entry %d differs on %s: term=%d stale=%t time=%d commands=%d, but another node has term=%d stale=%t time=%d commands=%d",
					e.Index, a.Node, e.Term, e.Stale, e.NowNS, len(e.Commands), o.Term, o.Stale, o.NowNS, len(o.Commands))
			}
		}
	}
	shown := 0
	for _, p := range r.Pairs {
		if !p.OK() {
			continue
		}
		if v, ok := p.Done.Value.(*history.Status); ok {
			for _, n := range v.Nodes {
				if n.Hash != "" {
					shown++
					look(n.Applied, n.Hash, n.ID+" (while running)")
				}
			}
		}
	}
	return vb.done("%d hashes of %d nodes compared, %d of them reported by running nodes", compared, len(r.Audits), shown)
}

// CheckDurable implements check C8, durability. Every acknowledged write must be in the final logs of a quorum, at the
// index and term given in the response. A node may have compacted old entries into a snapshot. The node still counts as
// having those entries, unless the snapshot's hash differs from the hash of the log entry at the same index.
func CheckDurable(r *Run) Verdict {
	vb := newVerdictBuilder("C8", "acknowledged writes are durable")
	majority := len(r.Nodes)/2 + 1
	if len(r.Audits) < majority {
		vb.inconclusive("only %d of %d nodes have a final log, but a quorum is %d", len(r.Audits), len(r.Nodes), majority)
		return vb.done("")
	}
	type holding struct {
		node    string
		entries map[uint64]*history.Entry
		before  uint64 // the node's snapshot covers all entries up to this index
	}
	var nodes []holding
	for _, a := range sortedAudits(r.tails) {
		h := holding{node: a.Node, entries: map[uint64]*history.Entry{}}
		for i := range a.Entries {
			e := &a.Entries[i]
			if !e.Snapshot {
				h.entries[e.Index] = e
			} else if m := r.log.at[e.Index]; m == nil || m.Hash == e.Hash {
				h.before = max(h.before, e.Index)
			}
		}
		nodes = append(nodes, h)
	}
	acks := slices.Clone(r.acks)
	slices.SortStableFunc(acks, func(a, b ack) int { return cmp.Compare(a.pair.Done.Index, b.pair.Done.Index) })
	for _, a := range acks {
		if a.read {
			continue
		}
		vb.checked++
		have := 0
		for _, n := range nodes {
			e := n.entries[a.index]
			if e == nil && a.index <= n.before || e != nil && (a.pair.Done.Term == 0 || e.Term == a.pair.Done.Term) {
				have++
			}
		}
		if have < majority {
			vb.violation("operation %d (%s by %s) was acknowledged at index %d in term %d, but only %d of %d nodes have that entry", a.pair.Done.Index, a.pair.Done.F,
				a.pair.Done.Client, a.index, a.pair.Done.Term, have, len(r.Nodes))
		}
	}
	return vb.done("%d acknowledged operations checked on %d nodes", vb.checked, len(r.Audits))
}
