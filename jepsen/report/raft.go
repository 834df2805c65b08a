package report

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/jepsen/checker"
	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// lagBuckets is the number of time buckets in the replication lag chart.
const lagBuckets = 400

// leadership is the period from one leader's first log entry to the next leader's first log entry.
type leadership struct {
	node     string
	term     uint64
	index    uint64
	from, to int64
}

// change is a leader change that the harness's probe observed.
type change struct {
	At     int64
	Leader string
	Term   uint64
}

// raftFacts holds the data for the Raft charts.
type raftFacts struct {
	nodes   []string
	leaders []leadership
	seen    []change
	terms   *series
	lags    map[string][]float64 // by node and time bucket; -1 if unknown
	entries int
	last    uint64
}

var incarnation = regexp.MustCompile(`-[0-9a-f]{8}$`)

// nodeName returns the node name in a server ID, by removing the hexadecimal suffix.
func nodeName(id string) string { return incarnation.ReplaceAllString(id, "") }

func raftOf(r *checker.Run, log []placed, seen []change) *raftFacts {
	f := &raftFacts{nodes: slices.Clone(r.Nodes), terms: newSeries(newSpan(r.End, lagBuckets)), lags: map[string][]float64{}, entries: len(log), seen: seen}
	for _, e := range log {
		f.last = e.Index
		if e.Lead == nil {
			continue
		}
		if n := len(f.leaders); n > 0 {
			f.leaders[n-1].to = e.at
		}
		name := nodeName(e.Lead.Node)
		f.leaders = append(f.leaders, leadership{name, e.Term, e.Index, e.at, r.End})
		f.addNode(name)
		f.terms.set(e.at, float64(e.Term))
	}
	if len(f.leaders) == 0 { // there is no log, so use the probe's observations
		slices.SortStableFunc(seen, func(a, b change) int { return cmp.Compare(a.At, b.At) })
		for i, c := range seen {
			to := r.End
			if i+1 < len(seen) {
				to = seen[i+1].At
			}
			f.leaders = append(f.leaders, leadership{nodeName(c.Leader), c.Term, 0, c.At, to})
			f.addNode(nodeName(c.Leader))
			f.terms.set(c.At, float64(c.Term))
		}
	}
	f.terms.done()
	f.lag(r)
	slices.SortFunc(f.nodes, func(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), strings.Compare(a, b)) })
	return f
}

// maxNodes limits how many nodes are drawn.
const maxNodes = 12

func (f *raftFacts) addNode(name string) {
	if name != "" && !slices.Contains(f.nodes, name) && len(f.nodes) < maxNodes {
		f.nodes = append(f.nodes, name)
	}
}

func (f *raftFacts) changes() int { return max(0, len(f.leaders)-1) }

// lag uses status responses to compute how many log entries each node was behind the most up-to-date node. Each time
// bucket holds the largest lag that was seen in it.
func (f *raftFacts) lag(r *checker.Run) {
	s := newSpan(r.End, lagBuckets)
	for i := range r.Ops {
		v, ok := r.Ops[i].Value.(*history.Status)
		if !ok || v.Stale || v.Result != history.Done {
			continue
		}
		var head uint64
		applied := map[string]uint64{} // highest applied index for each node name, which several server IDs can share
		for _, n := range v.Nodes {
			head = max(head, n.Applied)
			name := nodeName(n.ID)
			applied[name] = max(applied[name], n.Applied)
		}
		for name, at := range applied {
			f.addNode(name)
			if at == 0 || !slices.Contains(f.nodes, name) {
				continue // the response has no index for this node
			}
			list := f.lags[name]
			if list == nil {
				list = slices.Repeat([]float64{-1}, lagBuckets)
				f.lags[name] = list
			}
			b := s.bucket(r.Ops[i].Time)
			list[b] = max(list[b], float64(head-at))
		}
	}
}
