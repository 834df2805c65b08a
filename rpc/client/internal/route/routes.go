package route

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// silentRest is how long an address that cost a whole time-out is left alone while
// others answer: during an election nobody should wait for the dead leader again.
const silentRest = 3 * time.Second

// NamedRest is the same for an address that another node names as the leader: a dead
// leader is named no more by then, so this one lives, and only we did not hear it.
const NamedRest = time.Second

// Table is what is known of the addresses. It is safe for concurrent use.
type Table struct {
	// Configured never changes.
	Configured []string

	mu sync.Mutex
	// members and leader are by cluster. The leader is the address that answered last, unless it
	// has failed since.
	members map[string][]string
	leader  map[string]string
	// cluster is by address.
	cluster map[string]string
	// silent are the addresses that let a try run into its time-out, and until when they
	// are left alone.
	silent map[string]lease.Instant
}

// New makes a table of the configured addresses.
func New(configured []string) *Table {
	return &Table{Configured: configured, members: map[string][]string{}, leader: map[string]string{},
		cluster: map[string]string{}, silent: map[string]lease.Instant{}}
}

// Lap is one search through the nodes: each address is tried at most once in it.
type Lap struct {
	// Cluster is the one that the request is for. Nodes of others are left out.
	Cluster string
	// Passed are clusters that have refused it; their nodes are left out too.
	Passed []string
	// Target is where a node sent us.
	Target string
	// Over ends the lap early.
	Over bool
	// Slow are addresses that were picked and not asked yet, because they are slow to connect.
	Slow []string

	tried []string // a handful
}

// Next picks the address to try: where we were sent, the one that answered last, the
// configured ones in their order, the learnt ones; of these the silent last. ok is
// false when all were tried.
func (t *Table) Next(l *Lap, now lease.Instant) (addr string, ok bool) {
	if l.Over {
		return "", false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	fits := func(a string) bool {
		return a != "" && !t.foreign(t.cluster[a], l.Cluster) && !slices.Contains(l.Passed, t.cluster[a])
	}
	take := func(a string, may func(a string) bool) bool {
		if !fits(a) || slices.Contains(l.tried, a) || !may(a) {
			return false
		}
		l.tried, addr = append(l.tried, a), a
		return true
	}
	loud := func(a string) bool { _, silent := t.silent[a]; return !silent }
	target, leader := l.Target, cmp.Or(t.leader[l.Cluster], t.leader[""])
	l.Target = ""
	if take(target, func(a string) bool { return loud(a) || now >= t.silent[a].Add(NamedRest-silentRest) }) || take(leader, loud) {
		return addr, true
	}
	order := append([]string{leader}, t.all()...)
	pick := func(may func(a string) bool) bool {
		return slices.ContainsFunc(order, func(a string) bool { return take(a, may) })
	}
	anyLoud := slices.ContainsFunc(order, func(a string) bool { return fits(a) && loud(a) })
	ok = pick(loud) || pick(func(a string) bool { return !anyLoud || now >= t.silent[a] })
	return addr, ok
}

// all lists the configured addresses, then the learnt ones. The caller holds mu.
func (t *Table) all() []string {
	all := slices.Clone(t.Configured)
	for _, cluster := range slices.Sorted(maps.Keys(t.members)) {
		all = append(all, t.members[cluster]...)
	}
	return all
}

// Identify notes which cluster has answered at addr. If another one answered there before, that
// one was replaced, and is forgotten: its sessions must hear that they are over.
func (t *Table) Identify(addr, cluster string) {
	if cluster == "" {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if old := t.cluster[addr]; old != "" && old != cluster {
		maps.DeleteFunc(t.cluster, func(_, c string) bool { return c == old })
		delete(t.members, old)
		delete(t.leader, old)
	}
	t.cluster[addr] = cluster
}

// ClusterAt is the cluster that answered last at addr.
func (t *Table) ClusterAt(addr string) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.cluster[addr]
}

// Foreign says whether a cluster is another than the wanted one, which has not been replaced.
func (t *Table) Foreign(cluster, wanted string) bool {
	if cluster == wanted {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.foreign(cluster, wanted)
}

func (t *Table) foreign(cluster, wanted string) bool {
	return cluster != "" && cluster != wanted && t.anyCluster(func(c string) bool { return c == wanted })
}

// KnowsOthers says whether a cluster is known that is not among these.
func (t *Table) KnowsOthers(these []string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.anyCluster(func(c string) bool { return !slices.Contains(these, c) })
}

func (t *Table) anyCluster(is func(cluster string) bool) bool {
	for _, c := range t.cluster {
		if is(c) {
			return true
		}
	}
	return false
}

// Answered makes addr the first to be asked next time.
func (t *Table) Answered(addr string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.leader[""], t.leader[t.cluster[addr]] = addr, addr
	delete(t.silent, addr)
}

// Failed notes a try without an answer; silent says that it took all its time.
func (t *Table) Failed(addr string, silent bool, now lease.Instant) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.leader, func(_, a string) bool { return a == addr })
	delete(t.silent, addr)
	if silent {
		t.silent[addr] = now.Add(silentRest)
	}
}

// Knows says whether addr may be asked.
func (t *Table) Knows(addr string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Contains(t.all(), addr)
}

// Learn replaces the members of a cluster.
func (t *Table) Learn(cluster string, members []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.members, "") // learnt before the nodes were upgraded to name their cluster
	t.members[cluster] = members
	all := t.all()
	maps.DeleteFunc(t.silent, func(a string, _ lease.Instant) bool { return !slices.Contains(all, a) })
	maps.DeleteFunc(t.cluster, func(a, _ string) bool { return !slices.Contains(all, a) })
}

// Learnt lists the members of a cluster that are not among the configured addresses.
func (t *Table) Learnt(cluster string) []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(t.members[cluster]), func(a string) bool { return slices.Contains(t.Configured, a) })
}
