package cluster

import (
	"context"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/seatkeeper/seatkeeper/lease"
)

// These tests run a troubled cluster twice on virtual time, with and without handovers, and compare how it serves.

var (
	handoverCases = flag.Uint64("handover-cases", 24, "how many random clusters to run with and without handovers")
	handoverSeed  = flag.Uint64("handover-seed", 1, "the seed of the first of those clusters")
)

// trouble is the condition of one node. The zero value is a healthy node.
type trouble struct {
	down         bool
	sync         time.Duration
	pause, every time.Duration
	hiddenFrom   []int // the nodes that cannot reach its API
}

func (c trouble) String() string {
	switch {
	case c.down:
		return "down"
	case c.sync > 0:
		return fmt.Sprint("syncs of ", c.sync)
	case c.pause > 0:
		return fmt.Sprint("pauses of ", c.pause, " every ", c.every)
	case len(c.hiddenFrom) > 0:
		return fmt.Sprint("API hidden from ", c.hiddenFrom)
	}
	return "healthy"
}

// troubledCluster has the conditions of all nodes. The first node leads when they begin, so it is running and is no tie-breaker.
type troubledCluster struct {
	nodes      []trouble
	tieBreaker bool // the last node is one
}

func (c troubledCluster) String() string {
	return fmt.Sprintf("%q, tie-breaker: %t", c.nodes, c.tieBreaker)
}

func randomTroubledCluster(seed uint64) troubledCluster {
	rnd := rand.New(rand.NewPCG(seed, 0))
	between := func(low, high float64) time.Duration { // uniform on a logarithmic scale
		return time.Duration(low*math.Pow(high/low, rnd.Float64())) * time.Millisecond
	}
	c := troubledCluster{nodes: make([]trouble, 3+2*rnd.IntN(2)), tieBreaker: rnd.IntN(2) == 0}
	for i := range c.nodes {
		node := &c.nodes[i]
		switch kind := rnd.IntN(10); {
		case kind < 1:
			node.down = i > 0
		case kind < 4:
			node.sync = between(50, 2500)
		case kind < 5:
			node.pause = between(300, 700)
			node.every = between(1100, 3000)
		case kind < 7:
			rest := slices.DeleteFunc(rnd.Perm(len(c.nodes)), func(j int) bool { return j == i })
			node.hiddenFrom = rest[:1+rnd.IntN(len(rest))]
		}
	}
	return c
}

// isClosed reports whether most of the other running nodes cannot reach a node's API. Then the clients cannot either.
func (c troubledCluster) isClosed(i int) bool {
	balance := 0
	for j, other := range c.nodes {
		switch {
		case j == i || other.down:
		case slices.Contains(c.nodes[i].hiddenFrom, j):
			balance++
		default:
			balance--
		}
	}
	return balance > 0
}

// quorumSync returns how long a sync takes on the fastest quorum of the running nodes that pass the filter.
func (c troubledCluster) quorumSync(counts func(i int) bool) time.Duration {
	var syncs []time.Duration
	for i, node := range c.nodes {
		if !node.down && counts(i) {
			syncs = append(syncs, node.sync)
		}
	}
	slices.Sort(syncs)
	if len(syncs) <= len(c.nodes)/2 {
		return time.Hour
	}
	return syncs[len(c.nodes)/2]
}

// service is what the clients of a troubled cluster saw.
type service struct {
	leader     int           // the last one, or -1
	elected    bool          // the term has changed
	unprompted bool          // the first leader lost its office before it began a handover
	settled    bool          // in the end, one leader stayed
	serves     bool          // that leader committed most requests before a client would have repeated them
	leaderless time.Duration // the longest time without a leader
}

// handoverLogger notices when a node begins a handover.
type handoverLogger struct {
	hclog.Logger
	began *atomic.Bool
}

func (l handoverLogger) Named(name string) hclog.Logger {
	return handoverLogger{l.Logger.Named(name), l.began}
}

func (l handoverLogger) Info(message string, args ...any) {
	if strings.HasPrefix(message, "transferring leadership") {
		l.began.Store(true)
	}
	l.Logger.Info(message, args...)
}

// run applies the conditions to a new cluster, and watches it until one leader has stayed for a while.
func (c troubledCluster) run(t *testing.T, handovers bool) (got service) {
	synctest.Test(t, func(t *testing.T) {
		started := 0
		var handedOver atomic.Bool
		b := &testCluster{fatal: make(chan string, 10), noHistory: true}
		ports := b.startOnFakeNetwork(t, len(c.nodes), func(cfg *Config) {
			started++
			cfg.TieBreaker = handovers && c.tieBreaker && started == len(c.nodes)
			cfg.Logger = handoverLogger{cfg.Logger, &handedOver}
		})
		eventually(t, "the first node leads", func() bool {
			if leader := leaderOf(t, b.nodes...); leader != b.nodes[0] {
				_ = leader.TransferLeadership(t.Context(), b.nodes[0].ID()) // a tie-breaker may be handing over too
			}
			return b.nodes[0].Leading()
		})
		handedOver.Store(false)
		var apis map[*Node]*fakeAPI
		if handovers {
			apis = watchDegradation(t, b.nodes...)
		}

		for i, node := range c.nodes {
			b.slowDown(node.sync, b.nodes[i])
			ports[i].pauses.Store(&pauses{node.pause, node.every, time.Now().Add(time.Duration(i) * 370 * time.Millisecond)})
			if api := apis[b.nodes[i]]; api != nil {
				api.port.Store(ports[i])
				for _, j := range node.hiddenFrom {
					api.hiddenFrom.Store(apis[b.nodes[j]], true)
				}
			}
			if node.down {
				crash(t, b.nodes[i])
			}
		}
		got = c.watch(t, b, &handedOver)

		b.slowDown(0, b.nodes...)
		for _, port := range ports {
			port.pauses.Store(nil)
		}
		time.Sleep(3 * time.Second) // the slow writes end
		for _, n := range b.nodes {
			crash(t, n)
		}
		time.Sleep(20 * time.Second) // the transports time out
	})
	return got
}

func (c troubledCluster) watch(t *testing.T, b *testCluster, handedOver *atomic.Bool) (got service) {
	const (
		step          = 250 * time.Millisecond
		clientTimeout = 2 * time.Second
		quiet         = 25 * time.Second // longer than any handover needs to begin
		loaded        = 8 * time.Second  // the end of that time, in which clients send requests
		giveUp        = 3 * time.Minute
	)
	began := time.Now()
	changed, led := began, began
	term := b.nodes[0].raft.CurrentTerm()
	balance := &atomic.Int64{} // the requests that succeeded in time, less those that did not
	for ; time.Since(changed) < quiet && time.Since(began) < giveUp; time.Sleep(step) {
		got.leader = slices.IndexFunc(b.nodes, (*Node).Leading)
		if got.leader != 0 && !handedOver.Load() {
			got.unprompted = true
		}
		if got.leader < 0 {
			got.leaderless = max(got.leaderless, time.Since(led))
			changed = time.Now()
			continue
		}
		led = time.Now()
		leader := b.nodes[got.leader]
		if now := leader.raft.CurrentTerm(); now != term {
			term = now
			changed = time.Now()
			got.elected = true
			balance = &atomic.Int64{}
		}
		if left := quiet - time.Since(changed); left < loaded && left > clientTimeout {
			go func(balance *atomic.Int64) {
				ctx, cancel := context.WithTimeout(t.Context(), clientTimeout)
				defer cancel()
				if _, err := leader.Propose(ctx, lease.Tick{}); err != nil {
					balance.Add(-1)
				} else {
					balance.Add(1)
				}
			}(balance)
		}
	}
	got.settled = time.Since(changed) >= quiet
	got.serves = got.settled && balance.Load() > 0 && !c.isClosed(got.leader)
	return got
}

// compare checks the rules for handovers. It skips the cases that it cannot judge.
func (c troubledCluster) compare(t *testing.T) {
	const (
		slow = 250 * time.Millisecond
		// margin keeps the verdicts away from the thresholds.
		margin = 1.25
		// ordinaryElection is how long an election may take on disks that are not slow.
		ordinaryElection = 10 * time.Second
	)
	quorum := c.quorumSync(func(int) bool { return true })
	if float64(quorum)*margin > float64(DefaultRaftTimeout) {
		t.Skip("unjudged: no quorum is clearly faster than raft.timeout")
	}
	without := c.run(t, false)
	if without.elected {
		t.Skip("unjudged: Raft's own timers replace the leader")
	}
	with := c.run(t, true)
	if with.unprompted {
		t.Skip("unjudged: Raft's own timers replace the leader")
	}
	defer func() {
		if t.Failed() {
			t.Logf("%v\nwithout handovers: %+v\nwith handovers: %+v", c, without, with)
		}
	}()

	if !with.settled {
		t.Fatal("no leader stays")
	}
	if without.serves && !with.serves && with.elected { // under the same leader, the two runs differ only by chance
		t.Error("the cluster serves only without handovers")
	}
	limit := ordinaryElection
	if !without.serves { // then an election on slow disks is better than none
		limit = max(limit, ordinaryElection*quorum/slow*2)
	}
	if with.leaderless > limit {
		t.Errorf("there was no leader for %v, but an election should take at most %v", with.leaderless, limit)
	}

	leader := c.nodes[with.leader]
	healthy := c.quorumSync(func(i int) bool {
		return i != with.leader && c.nodes[i].pause == 0 && !c.isClosed(i)
	})
	threshold := float64(max(slow, 4*healthy))
	switch {
	case float64(healthy)*margin > float64(DefaultRaftTimeout):
	case c.isClosed(with.leader):
		t.Error("a node that most others cannot reach keeps leading")
	case float64(leader.sync) > threshold*margin:
		t.Error("a node with a slow disk keeps leading")
	case float64(leader.sync) > threshold:
		t.Skip("unjudged: the leader's disk is near a threshold")
	}
}

func TestHandoversNeverMakeARandomClusterWorse(t *testing.T) {
	for seed := *handoverSeed; seed < *handoverSeed+*handoverCases; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			randomTroubledCluster(seed).compare(t)
		})
	}
}

func TestHandoversNeverMakeAClusterWithTwoFaultsWorse(t *testing.T) {
	slow := trouble{sync: 700 * time.Millisecond}
	paused := trouble{pause: 400 * time.Millisecond, every: 1200 * time.Millisecond}
	behindBorder := trouble{hiddenFrom: []int{2, 3, 4}}
	closed := trouble{hiddenFrom: []int{1, 2}}
	for name, c := range map[string]struct {
		troubledCluster
		stays bool
	}{
		"two of three disks are slow":           {troubledCluster{[]trouble{slow, slow, {}}, true}, true},
		"one disk is slow and one node is down": {troubledCluster{[]trouble{slow, {down: true}, {}}, false}, true},
		"a border firewall hides two of five":   {troubledCluster{[]trouble{behindBorder, behindBorder, {}, {}, {}}, true}, false},
		"a closed leader has paused followers":  {troubledCluster{[]trouble{closed, paused, paused}, false}, false},
		"all nodes pause":                       {troubledCluster{[]trouble{paused, paused, paused}, false}, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if got := c.run(t, true); !got.serves || got.elected == c.stays || got.unprompted {
				t.Errorf("got %+v, want a cluster that serves, and whose leader stays: %t", got, c.stays)
			}
		})
	}
}

func TestNodeWithAFastDiskDoesNotInterruptAnElectionThatNeedsASlowOne(t *testing.T) {
	closed := func(from ...int) trouble { return trouble{hiddenFrom: from} }
	down := trouble{down: true}
	for name, c := range map[string]troubledCluster{
		"the successor is slow": {nodes: []trouble{closed(1, 2), {sync: 700 * time.Millisecond}, closed(0, 1)}},
		"a voter is slow":       {nodes: []trouble{closed(1, 2, 3, 4), {}, down, down, {sync: 400 * time.Millisecond}}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if got := c.run(t, true); !got.settled || got.leader != 1 || got.leaderless > 15*time.Second {
				t.Errorf("got %+v, want the second node to lead within 15 s, and to stay", got)
			}
		})
	}
}
