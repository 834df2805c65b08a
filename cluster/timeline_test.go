package cluster

import (
	"flag"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// These tests play a timeline on virtual time: faults begin and end, and an operator transfers the leadership. They take what
// they expect from the timeline alone.

var (
	timelineCases = flag.Uint64("timelines", 24, "how many random timelines to play")
	timelineSeed  = flag.Uint64("timeline-seed", 1, "the seed of the first of those timelines")
)

// A write must succeed within these times, if a quorum is healthy and connected.
const (
	// afterRecovery applies if all nodes are healthy or down. See limit for the exceptions.
	afterRecovery = 5 * time.Second
	// afterNoticing applies while a running node or a link has a fault, which a leader may first have to notice.
	afterNoticing = 20 * time.Second
	// afterTransfer applies if an operator has asked a healthy leader for a transfer. It is the time of an ordinary election.
	afterTransfer = 5 * time.Second
)

type faultKind string

const (
	slowSyncs   faultKind = "slow syncs"
	stalledDisk faultKind = "stalled disk"
	hungDisk    faultKind = "hung disk" // ends with a restart
	killed      faultKind = "killed"
	powerless   faultKind = "powerless"
	stopped     faultKind = "stopped"
	frozen      faultKind = "frozen"
	stuttering  faultKind = "paused again and again"
	cutOneWay   faultKind = "cannot connect"
	cutBothWays faultKind = "cut off"
)

func (k faultKind) isCut() bool  { return k == cutOneWay || k == cutBothWays }
func (k faultKind) isDown() bool { return k == killed || k == powerless || k == stopped }

// A fault affects one node, or the link from that node to a peer. One node's own faults never overlap.
type fault struct {
	kind       faultKind
	node, peer int
	from, to   time.Duration
	delay      time.Duration // of each sync, or of each pause
}

func (f fault) String() string {
	text := fmt.Sprintf("%v to %v: n%d %s", f.from, f.to, f.node+1, f.kind)
	if f.kind.isCut() {
		return fmt.Sprintf("%s (n%d)", text, f.peer+1)
	}
	if f.delay > 0 {
		return fmt.Sprintf("%s (%v)", text, f.delay)
	}
	return text
}

// anyNode lets the leader choose its successor.
const anyNode = -1

// A transfer is an operator's script, which repeats a failed attempt after a second.
type transfer struct {
	at time.Duration
	to int
}

// A timeline begins with a healthy cluster whose first node leads.
type timeline struct {
	size        int
	tieBreaker  bool          // the last node is one
	raftTimeout time.Duration // 0 for the default
	faults      []fault
	transfers   []transfer
	length      time.Duration
}

func (tl timeline) String() string {
	lines := []string{fmt.Sprintf("%d nodes for %v, tie-breaker: %t", tl.size, tl.length, tl.tieBreaker)}
	for _, f := range tl.faults {
		lines = append(lines, f.String())
	}
	for _, x := range tl.transfers {
		lines = append(lines, fmt.Sprintf("%v: transfer to n%d", x.at, x.to+1))
	}
	return strings.Join(lines, "\n")
}

func randomTimeline(seed uint64) timeline {
	rnd := rand.New(rand.NewPCG(seed, 1))
	between := func(low, high int) time.Duration { return time.Duration(low+rnd.IntN(high-low)) * time.Millisecond }
	tl := timeline{size: []int{3, 3, 5}[rnd.IntN(3)], tieBreaker: rnd.IntN(3) == 0}

	kinds := []faultKind{slowSyncs, slowSyncs, slowSyncs, stalledDisk, stalledDisk, hungDisk, killed, powerless, stopped, frozen, stuttering, cutOneWay, cutBothWays, cutBothWays}
	var now time.Duration
	for range 2 + rnd.IntN(5) {
		now += between(0, []int{300, 3000, 15000}[rnd.IntN(3)])
		if rnd.IntN(4) == 0 {
			tl.transfers = append(tl.transfers, transfer{now, rnd.IntN(tl.size+1) - 1})
			continue
		}

		f := fault{kind: kinds[rnd.IntN(len(kinds))], from: now}
		f.node = rnd.IntN(tl.size) * min(rnd.IntN(3), 1) // the first leader is hit most often
		f.peer = (f.node + 1 + rnd.IntN(tl.size-1)) % tl.size
		f.to = now + []time.Duration{between(1000, 10000), between(30000, 60000)}[rnd.IntN(2)]
		switch f.kind {
		case slowSyncs:
			f.delay = between(300, 2500)
		case stuttering:
			f.delay = between(300, 1800)
		case stalledDisk, frozen:
			f.to = now + between(1000, 8000)
		case hungDisk:
			f.to = now + between(12000, 30000)
		}
		switch {
		case (f.kind == slowSyncs || f.kind == stalledDisk) && rnd.IntN(3) == 0:
			tl.addToAll(f)
		case f.kind.isCut() && rnd.IntN(2) == 0:
			// The disks at both ends change their speed while the link is cut, which independent faults would rarely do.
			tl.add(fault{kind: slowSyncs, node: f.peer, from: now, to: now + between(1000, 12000), delay: between(300, 2500)})
			f.from += between(0, 4000)
			f.to = f.from + between(40000, 60000)
			tl.add(f)
			now = f.from + between(0, 12000)
			tl.add(fault{kind: slowSyncs, node: f.node, from: now, to: f.to, delay: between(300, 1500)})
		default:
			tl.add(f)
		}
	}

	tl.length = now + 2*afterNoticing
	return tl
}

// add adds a fault, unless the node has one of its own at about that time.
func (tl *timeline) add(f fault) {
	overlaps := func(other fault) bool {
		return other.node == f.node && !other.kind.isCut() && f.from < other.to+time.Second
	}
	if f.kind.isCut() || !slices.ContainsFunc(tl.faults, overlaps) {
		tl.faults = append(tl.faults, f)
	}
}

func (tl *timeline) addToAll(f fault) {
	for node := range tl.size {
		f.node = node
		tl.add(f)
	}
}

// A phase is a period in which no fault begins or ends.
type phase struct {
	from, to time.Duration
	faults   []fault
}

func (tl timeline) phases() (list []phase) {
	changes := []time.Duration{0, tl.length}
	for _, f := range tl.faults {
		changes = append(changes, f.from, min(f.to, tl.length))
	}
	slices.Sort(changes)
	changes = slices.Compact(changes)

	for i, from := range changes[:len(changes)-1] {
		active := slices.DeleteFunc(slices.Clone(tl.faults), func(f fault) bool { return from < f.from || from >= f.to })
		list = append(list, phase{from, changes[i+1], active})
	}
	return list
}

// healthyNodes returns the members of all quorums that are healthy and connected, as a set of bits.
func (p phase) healthyNodes(size int) (nodes uint) {
	for group := range uint(1) << size {
		has := func(node int) bool { return group>>node&1 == 1 }
		harms := func(f fault) bool { return has(f.node) && (!f.kind.isCut() || has(f.peer)) }
		if bits.OnesCount(group) > size/2 && !slices.ContainsFunc(p.faults, harms) {
			nodes |= group
		}
	}
	return nodes
}

// limit returns the longest pause that is allowed in a phase with a healthy quorum.
func (tl timeline) limit(p phase) time.Duration {
	mustBeNoticed := func(f fault) bool { return !f.kind.isDown() }
	// Two timers outlast their cause. Slow disks lengthen the election timeout. And Raft waits up to ten seconds before it
	// sends entries to a node that has failed, which matters if another node is down.
	lingers := func(f fault) bool {
		justEnded := f.to <= p.from && p.from < f.to+10*time.Second
		return justEnded && (f.kind == slowSyncs || len(p.faults) > 0)
	}
	if slices.ContainsFunc(p.faults, mustBeNoticed) || slices.ContainsFunc(tl.faults, lingers) {
		return afterNoticing
	}
	return afterRecovery
}

// check plays the timeline, and compares what the clients and the operator saw with it.
func (tl timeline) check(t *testing.T) observed {
	seen := tl.play(t)
	for _, x := range seen.exits {
		hangs := func(f fault) bool { return f.kind == hungDisk && f.node == x.node && f.from < x.at && x.at <= f.to }
		if !slices.ContainsFunc(tl.faults, hangs) {
			t.Errorf("%v: n%d exited: %s", x.at, x.node+1, x.reason)
		}
	}

	for _, p := range tl.phases() {
		healthy := p.healthyNodes(tl.size)
		if healthy == 0 {
			continue
		}
		limit := tl.limit(p)
		if from, pause := seen.longestPause(p.from, p.to); pause > limit {
			t.Errorf("%v: a quorum was healthy, but no write succeeded for %v (limit: %v)", from, pause, limit)
		}

		for _, f := range p.faults {
			if led := seen.longestTenure(f.node, p.from, p.to); f.kind == slowSyncs && led > afterNoticing {
				t.Errorf("%v: a quorum was healthy, but the slow n%d led for %v (limit: %v)", p.from, f.node+1, led, afterNoticing)
			}
		}

		for _, x := range seen.attempts {
			if x.at < p.from+afterRecovery || x.at >= p.to || healthy>>x.leader&1 == 0 {
				continue
			}
			if from, pause := seen.longestPause(x.at, p.to); pause > afterTransfer {
				t.Errorf("%v: after the transfer at %v, no write succeeded for %v (limit: %v)", from, x.at, pause, afterTransfer)
				break
			}
		}
	}
	if t.Failed() {
		t.Log(tl)
	}
	return seen
}

func TestHealthyQuorumServesInRandomTimelines(t *testing.T) {
	for seed := *timelineSeed; seed < *timelineSeed+*timelineCases; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			randomTimeline(seed).check(t)
		})
	}
}

// Only some stalls end with a candidate whose log is too short, so the test has many.
func TestClusterServesSoonAfterAStallOfItsStorage(t *testing.T) {
	t.Parallel()
	tl := timeline{size: 3}
	for i := range time.Duration(20) {
		from := tl.length + i*50*time.Millisecond
		tl.addToAll(fault{kind: stalledDisk, from: from, to: from + 4*time.Second})
		tl.length += 6*time.Second + afterRecovery
	}
	tl.check(t)
}

func TestRecoveredQuorumDoesNotWaitForDisksThatCouldKeepNoLeader(t *testing.T) {
	const length, ms = 30 * time.Second, time.Millisecond
	for name, c := range map[string]struct {
		recovered time.Duration
		faults    []fault
	}{
		"the new leader slows down": {11600 * ms, []fault{
			{kind: slowSyncs, from: 1900 * ms, to: 7400 * ms, delay: 2100 * ms},
			{kind: slowSyncs, node: 1, from: 6100 * ms, to: length, delay: 1800 * ms},
			{kind: stalledDisk, node: 2, from: 6200 * ms, to: 11600 * ms}}},
		"a follower recovers as the new leader slows down": {18500 * ms, []fault{
			{kind: slowSyncs, node: 2, from: 5000 * ms, to: 11300 * ms, delay: 2400 * ms},
			{kind: stuttering, from: 8700 * ms, to: 18500 * ms, delay: 1100 * ms},
			{kind: slowSyncs, node: 1, from: 11300 * ms, to: length, delay: 2500 * ms}}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			seen := timeline{size: 3, faults: c.faults, length: length}.check(t)
			if from, pause := seen.longestPause(c.recovered, length); pause > afterRecovery {
				t.Errorf("%v: no write succeeded for %v", from, pause)
			}
		})
	}
}

func TestRepeatedTransferToANodeThatCannotLeadDoesNotStopTheCluster(t *testing.T) {
	for _, f := range []fault{
		{kind: killed},
		{kind: powerless},
		{kind: hungDisk},
		{kind: slowSyncs, delay: 700 * time.Millisecond},
		{kind: slowSyncs, delay: 1400 * time.Millisecond},
	} {
		f.node = 1
		f.to = time.Minute
		t.Run(f.String(), func(t *testing.T) {
			t.Parallel()
			timeline{size: 3, faults: []fault{f}, transfers: []transfer{{25 * time.Second, f.node}}, length: f.to}.check(t)
		})
	}
}

// The node's last write, before the fault, was fast.
func TestTransferToANodeWhoseDiskHasJustSlowedDownIsRefused(t *testing.T) {
	t.Parallel()
	const slowFrom, length = 5 * time.Second, 25 * time.Second
	for _, after := range []time.Duration{time.Millisecond, 200 * time.Millisecond, 500 * time.Millisecond} {
		slow := fault{kind: slowSyncs, node: 1, from: slowFrom, to: length, delay: 1400 * time.Millisecond}
		seen := timeline{size: 3, faults: []fault{slow}, transfers: []transfer{{slowFrom + after, 1}}, length: length}.check(t)
		if from, pause := seen.longestPause(0, length); pause > DefaultRaftTimeout {
			t.Errorf("%v: no write succeeded for %v", from, pause)
		}
	}
}

// Raft never responds to a transfer that is requested after it has stopped.
func TestLeaderThatStopsWhileItChecksANamedNodeStartsNoTransfer(t *testing.T) {
	t.Parallel()
	const at, length = 5 * time.Second, 15 * time.Second
	for range 5 {
		timeline{size: 3, faults: []fault{{kind: stopped, from: at + time.Millisecond, to: length}}, transfers: []transfer{{at, 1}}, length: length}.check(t)
	}
}

func TestOperatorCanReplaceAUselessLeaderWithASlowNode(t *testing.T) {
	t.Parallel()
	const transferAt, length = 10 * time.Second, 45 * time.Second
	seen := timeline{size: 3, transfers: []transfer{{transferAt, 1}}, length: length, faults: []fault{
		{kind: slowSyncs, to: length, delay: 3 * time.Second},
		{kind: slowSyncs, node: 1, to: length, delay: 1100 * time.Millisecond},
	}}.check(t)
	if from, pause := seen.longestPause(transferAt, length); pause > afterNoticing {
		t.Errorf("%v: no write succeeded for %v", from, pause)
	}
}

func TestStallOfTheLeaderAllowsNoTransferToASlowNode(t *testing.T) {
	t.Parallel()
	const recovered, length = 14 * time.Second, 35 * time.Second
	seen := timeline{size: 3, transfers: []transfer{{recovered - 1500*time.Millisecond, 1}}, length: length, faults: []fault{
		{kind: stalledDisk, from: recovered - 4*time.Second, to: recovered},
		{kind: slowSyncs, node: 1, to: length, delay: 1400 * time.Millisecond},
	}}.check(t)
	if from, pause := seen.longestPause(recovered, length); pause > afterTransfer {
		t.Errorf("%v: no write succeeded for %v", from, pause)
	}
}

func TestShortStallOfTheLeaderAllowsNoTransferToASlowNode(t *testing.T) {
	t.Parallel()
	const stallFrom, recovered, length = 9 * time.Second, 12 * time.Second, 30 * time.Second
	seen := timeline{size: 3, transfers: []transfer{{stallFrom + time.Second, 1}}, length: length, faults: []fault{
		{kind: stalledDisk, from: stallFrom, to: recovered},
		{kind: slowSyncs, node: 1, to: length, delay: 900 * time.Millisecond},
	}}.check(t)
	if from, pause := seen.longestPause(recovered, length); pause > afterTransfer {
		t.Errorf("%v: no write succeeded for %v", from, pause)
	}
}

// The first successor can still be a candidate of an earlier election, and then ignores the handover.
func TestUselessLeaderSoonRepeatsAHandoverThatFailed(t *testing.T) {
	t.Parallel()
	const recovered, length, delay = 9 * time.Second, 25 * time.Second, 2500 * time.Millisecond
	for _, shift := range []time.Duration{0, 100 * time.Millisecond, 200 * time.Millisecond, 300 * time.Millisecond} {
		seen := timeline{size: 3, length: length, faults: []fault{
			{kind: slowSyncs, node: 2, from: 1200*time.Millisecond + shift, to: 5 * time.Second, delay: delay},
			{kind: slowSyncs, node: 1, from: 3400*time.Millisecond + shift, to: recovered, delay: delay},
			{kind: slowSyncs, from: recovered, to: length, delay: delay},
		}}.check(t)
		if from, pause := seen.longestPause(recovered, length); pause > 2*afterRecovery {
			t.Errorf("%v: no write succeeded for %v", from, pause)
		}
	}
}

func TestFailedTransferDuringAStallDoesNotStopTheLeader(t *testing.T) {
	t.Parallel()
	const length = 20 * time.Second
	stall := fault{kind: stalledDisk, to: 8 * time.Second}
	for _, at := range []time.Duration{0, 100 * time.Millisecond, 300 * time.Millisecond} {
		timeline{size: 3, faults: []fault{stall, {kind: hungDisk, node: 2, to: length}}, transfers: []transfer{{at, 2}}, length: length}.check(t)
	}
}

func TestTransferThatFailsSoonAfterAStallIsShort(t *testing.T) {
	t.Parallel()
	const transferAt, length = 10 * time.Second, 25 * time.Second
	tl := timeline{size: 3, transfers: []transfer{{transferAt, 1}}, length: length}
	tl.addToAll(fault{kind: stalledDisk, to: 4 * time.Second})
	tl.add(fault{kind: hungDisk, node: 1, from: transferAt - time.Millisecond, to: length})
	if from, pause := tl.check(t).longestPause(transferAt, length); pause > afterTransfer {
		t.Errorf("%v: no write succeeded for %v", from, pause)
	}
}

func TestTransferDuringAShortSlowdownOfAllDisksIsShort(t *testing.T) {
	t.Parallel()
	const recovered, length = 3700 * time.Millisecond, 20 * time.Second
	tl := timeline{size: 3, transfers: []transfer{{recovered - 300*time.Millisecond, 1}}, length: length}
	tl.addToAll(fault{kind: slowSyncs, from: 2 * time.Second, to: recovered, delay: 1400 * time.Millisecond})
	if from, pause := tl.check(t).longestPause(recovered, length); pause > afterTransfer {
		t.Errorf("%v: no write succeeded for %v", from, pause)
	}
}

func TestSlowLeaderGivesWayToAHealthyQuorumThatItCannotSee(t *testing.T) {
	const length = time.Minute
	slow := fault{kind: slowSyncs, from: 10 * time.Second, to: length, delay: 2500 * time.Millisecond}
	cut := fault{kind: cutBothWays, peer: 1, to: length}
	for name, tl := range map[string]timeline{
		"the link is cut first":          {size: 3, faults: []fault{cut, slow}},
		"both faults begin together":     {size: 3, faults: []fault{{kind: cutBothWays, peer: 1, from: slow.from, to: length}, slow}},
		"only the leader cannot connect": {size: 3, faults: []fault{{kind: cutOneWay, peer: 1, to: length}, slow}},
		"the follower's last write was slow": {size: 3, faults: []fault{
			{kind: slowSyncs, node: 1, to: 4 * time.Second, delay: 1500 * time.Millisecond}, {kind: cutBothWays, peer: 1, from: 3 * time.Second, to: length}, slow}},
		"the leader is not useless yet": {size: 3, faults: []fault{{kind: slowSyncs, node: 1, to: 5 * time.Second, delay: 700 * time.Millisecond},
			{kind: cutBothWays, peer: 1, from: 3 * time.Second, to: length}, {kind: slowSyncs, from: slow.from, to: length, delay: 1500 * time.Millisecond}}},
		"the follower has recovered unseen": {size: 3, faults: []fault{{kind: slowSyncs, node: 1, to: 8 * time.Second, delay: 1500 * time.Millisecond},
			{kind: cutBothWays, peer: 1, from: 3 * time.Second, to: length}, {kind: slowSyncs, from: slow.from, to: length, delay: 1300 * time.Millisecond}}},
		"the leader is only a little slow": {size: 3, faults: []fault{cut, {kind: slowSyncs, from: slow.from, to: length, delay: 400 * time.Millisecond}}},
		"the follower was far slower than the leader": {size: 3, faults: []fault{{kind: slowSyncs, node: 1, to: 11 * time.Second, delay: 2 * time.Second},
			{kind: cutBothWays, peer: 1, from: 3 * time.Second, to: length}, {kind: slowSyncs, from: 4 * time.Second, to: length, delay: 350 * time.Millisecond}}},
		"another of five nodes is slow": {size: 5, faults: []fault{cut, slow, {kind: slowSyncs, node: 4, to: length, delay: 1200 * time.Millisecond}}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tl.length = length
			tl.check(t)
		})
	}
}

func TestSlowLeaderGivesWayToAFollowerThatHasJustRecovered(t *testing.T) {
	t.Parallel()
	const recovered, length = 8 * time.Second, 40 * time.Second
	stall := fault{kind: stalledDisk, node: 1, to: recovered}
	slow := fault{kind: slowSyncs, from: recovered + time.Second, to: length, delay: 2500 * time.Millisecond}
	seen := timeline{size: 3, faults: []fault{stall, slow}, length: length}.check(t)
	if from, pause := seen.longestPause(slow.from, length); pause > 2*afterRecovery {
		t.Errorf("%v: no write succeeded for %v", from, pause)
	}
}

// A datastore's failover stalls a follower once, and leaves the leader slow.
func TestStallThatHasEndedDoesNotDelayTheHandoverOfASlowLeader(t *testing.T) {
	t.Parallel()
	const recovered, length = 8 * time.Second, 25 * time.Second
	slow := fault{kind: slowSyncs, from: recovered, to: length, delay: 1500 * time.Millisecond}
	stall := fault{kind: stalledDisk, node: 1, from: recovered - 4*time.Second, to: recovered}
	usual := timeline{size: 3, faults: []fault{slow}, length: length}.check(t).longestTenure(0, recovered, length)
	afterStall := timeline{size: 3, faults: []fault{stall, slow}, length: length}.check(t).longestTenure(0, recovered, length)
	if afterStall > usual+checkInterval {
		t.Errorf("the slow node led for %v, but for only %v without the stall", afterStall, usual)
	}
}

// The leader's periodic queries wait for the follower that is cut off, so their results are several seconds old.
func TestSlowLeaderGivesWaySoonAfterAFollowerThatIsCutOffRecovers(t *testing.T) {
	t.Parallel()
	const recovered, length = 15 * time.Second, 30 * time.Second
	for _, cutAt := range []time.Duration{time.Second, 3 * time.Second} {
		seen := timeline{size: 3, length: length, faults: []fault{
			{kind: slowSyncs, node: 1, to: recovered, delay: 700 * time.Millisecond},
			{kind: cutBothWays, peer: 1, from: cutAt, to: length},
			{kind: slowSyncs, to: length, delay: 1300 * time.Millisecond},
		}}.check(t)
		if led := seen.longestTenure(0, recovered, length); led > 2*afterRecovery {
			t.Errorf("the slow node led for another %v", led)
		}
	}
}

// An election would need the follower's disk, and would leave the cluster without a leader.
func TestLeaderThatStillServesDoesNotRelyOnAFollowerThatWasSlow(t *testing.T) {
	const slowFrom, length, delay = 15 * time.Second, 45 * time.Second, 1100 * time.Millisecond
	var uneven []fault
	// Each slow period contains a write. With shorter ones, five writes in a row could be fast by chance, which counts as a recovery.
	for from := time.Duration(0); from < length-3*time.Second; from += 4 * time.Second {
		uneven = append(uneven, fault{kind: slowSyncs, node: 1, from: from, to: from + 2500*time.Millisecond, delay: delay})
	}
	for name, faults := range map[string][]fault{
		"some of its syncs are fast": uneven,
		"it is cut off":              {{kind: slowSyncs, node: 1, to: length, delay: delay}, {kind: cutBothWays, peer: 1, from: 4 * time.Second, to: length}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tl := timeline{size: 3, faults: faults, length: length}
			tl.add(fault{kind: slowSyncs, from: slowFrom, to: length, delay: delay})
			if from, pause := tl.check(t).longestPause(slowFrom, length); pause > 2*afterRecovery {
				t.Errorf("%v: no write succeeded for %v", from, pause)
			}
		})
	}
}

// The follower gets no entries, so only its own measurements can show how slow it is.
func TestLeaderStaysIfAFollowerThatIsCutOffIsStillSlow(t *testing.T) {
	t.Parallel()
	const length = 45 * time.Second
	seen := timeline{size: 3, length: length, faults: []fault{
		{kind: slowSyncs, node: 1, to: length, delay: 1100 * time.Millisecond},
		{kind: cutBothWays, peer: 1, from: 4 * time.Second, to: length},
		{kind: slowSyncs, from: 15 * time.Second, to: length, delay: 1500 * time.Millisecond},
	}}.check(t)
	if led := seen.longestTenure(0, 0, length); led < length-time.Second {
		t.Errorf("the leader stayed for only %v", led)
	}
}

// The follower's last write was fast.
func TestLeaderThatStillServesDoesNotRelyOnAFollowerThatIsCutOff(t *testing.T) {
	t.Parallel()
	const slowFrom, length = 10 * time.Second, 45 * time.Second
	tl := timeline{size: 3, faults: []fault{{kind: cutBothWays, peer: 1, to: length}}, length: length}
	for node := range 2 {
		tl.add(fault{kind: slowSyncs, node: node, from: slowFrom, to: length, delay: 700 * time.Millisecond})
	}
	if from, pause := tl.check(t).longestPause(0, length); pause > afterRecovery {
		t.Errorf("%v: no write succeeded for %v", from, pause)
	}
}

// Raft waits up to ten seconds before it sends entries to a node that was down, so the follower has written nothing yet.
func TestLeaderThatStillServesDoesNotRelyOnAFollowerThatHasJustRestarted(t *testing.T) {
	const length = 50 * time.Second
	for down := 4 * time.Second; down < 12*time.Second; down += 1900 * time.Millisecond {
		for _, after := range []time.Duration{0, 700 * time.Millisecond, 2 * time.Second} {
			t.Run(fmt.Sprint(down, ", ", after), func(t *testing.T) {
				t.Parallel()
				tl := timeline{size: 3, length: length, faults: []fault{
					{kind: killed, node: 1, to: down},
					{kind: slowSyncs, from: down + after, to: length, delay: 600 * time.Millisecond},
					{kind: slowSyncs, node: 1, from: down + after + time.Millisecond, to: length, delay: 600 * time.Millisecond},
				}}
				if from, pause := tl.check(t).longestPause(0, length); pause > afterRecovery {
					t.Errorf("%v: no write succeeded for %v", from, pause)
				}
			})
		}
	}
}

// The other follower still counts the lost one for a few seconds. An election would need the leader's slow disk.
func TestSlowLeaderStaysIfAFollowerLosesPower(t *testing.T) {
	for _, after := range []time.Duration{0, 1500 * time.Millisecond, 3 * time.Second} {
		t.Run(after.String(), func(t *testing.T) {
			t.Parallel()
			const length = 40 * time.Second
			slow := fault{kind: slowSyncs, from: time.Second, to: length, delay: 700 * time.Millisecond}
			lost := fault{kind: powerless, node: 1, from: after, to: length}
			seen := timeline{size: 3, faults: []fault{slow, lost}, length: length}.check(t)
			if from, pause := seen.longestPause(0, length); pause > afterRecovery {
				t.Errorf("%v: no write succeeded for %v", from, pause)
			}
		})
	}
}

// The wait for a follower that is cut off must not grow with the timeout, because leases do not.
func TestSlowLeaderBehindACutLinkGivesWaySoonWithALongRaftTimeout(t *testing.T) {
	t.Parallel()
	const from, length = 5 * time.Second, 30 * time.Second
	seen := timeline{size: 3, raftTimeout: 2 * time.Second, length: length, faults: []fault{
		{kind: cutBothWays, peer: 1, from: from, to: length},
		{kind: slowSyncs, from: from, to: length, delay: 2500 * time.Millisecond},
	}}.check(t)
	if led := seen.longestTenure(0, from, length); led > 2*afterRecovery {
		t.Errorf("the slow node led for %v", led)
	}
}

// The followers' queries wait for the node without power, so they still count the second slow node as fast.
func TestSlowLeaderOfFiveStaysIfOneNodeIsSlowAndOneIsDown(t *testing.T) {
	t.Parallel()
	const slowFrom, length = 15 * time.Second, 35 * time.Second
	seen := timeline{size: 5, length: length, faults: []fault{
		{kind: powerless, node: 4, to: length},
		{kind: slowSyncs, from: slowFrom, to: length, delay: 700 * time.Millisecond},
		{kind: slowSyncs, node: 3, from: slowFrom, to: length, delay: 700 * time.Millisecond},
	}}.check(t)
	if from, pause := seen.longestPause(0, length); pause > afterRecovery {
		t.Errorf("%v: no write succeeded for %v", from, pause)
	}
}

func TestLeaderPrefersASteadySuccessorToOneThatHasStalledRecently(t *testing.T) {
	t.Parallel()
	const length = 18 * time.Second
	stall := fault{kind: stalledDisk, node: 1, from: time.Second, to: 5 * time.Second}
	seen := timeline{size: 3, faults: []fault{stall}, transfers: []transfer{{13 * time.Second, anyNode}}, length: length}.check(t)
	if led := seen.longestTenure(1, 0, length); led > 0 || seen.longestTenure(2, 0, length) == 0 {
		t.Errorf("the node that has stalled led for %v", led)
	}
}

func TestStalledLeaderPrefersAFollowerThatHasRecoveredToOneThatIsSlow(t *testing.T) {
	t.Parallel()
	const length = 30 * time.Second
	for _, from := range []time.Duration{10000 * time.Millisecond, 10300 * time.Millisecond, 10600 * time.Millisecond} {
		recovered := from + 5*time.Second
		seen := timeline{size: 3, length: length, faults: []fault{
			{kind: slowSyncs, node: 1, to: length, delay: 850 * time.Millisecond},
			{kind: stalledDisk, node: 2, from: from + 70*time.Millisecond, to: from + 2*time.Second},
			{kind: stalledDisk, from: from, to: recovered},
		}}.check(t)
		if at, pause := seen.longestPause(recovered, length); pause > afterRecovery {
			t.Errorf("%v: no write succeeded for %v", at, pause)
		}
	}
}

func TestOperatorCanTransferToANodeWhoseStallHasEnded(t *testing.T) {
	t.Parallel()
	stall := fault{kind: stalledDisk, node: 1, from: time.Second, to: 4 * time.Second}
	seen := timeline{size: 3, faults: []fault{stall}, transfers: []transfer{{6 * time.Second, 1}}, length: 15 * time.Second}.check(t)
	if len(seen.attempts) != 1 {
		t.Errorf("the transfer needed %d attempts", len(seen.attempts))
	}
}

// The followers' periodic queries wait for the node without power.
func TestSlowLeaderBehindACutLinkGivesWaySoonAlthoughAnotherNodeIsDown(t *testing.T) {
	t.Parallel()
	const length = 35 * time.Second
	for _, from := range []time.Duration{10 * time.Second, 13 * time.Second} {
		seen := timeline{size: 5, raftTimeout: 2 * time.Second, length: length, faults: []fault{
			{kind: powerless, node: 4, to: length},
			{kind: cutBothWays, peer: 1, from: from, to: length},
			{kind: slowSyncs, from: from, to: length, delay: 2500 * time.Millisecond},
		}}.check(t)
		if led := seen.longestTenure(0, from, length); led > 2*afterRecovery {
			t.Errorf("the slow node led for %v", led)
		}
	}
}

func TestSlowLeaderDoesNotRelyOnAnOldContactWithAFollowerThatIsCutOff(t *testing.T) {
	const from, length = 15 * time.Second, 35 * time.Second
	cut := fault{kind: cutBothWays, peer: 1, to: length}
	slow := fault{kind: slowSyncs, from: from, to: length, delay: 700 * time.Millisecond}
	for name, tl := range map[string]timeline{
		"it loses power": {size: 3, faults: []fault{cut, slow, {kind: powerless, node: 1, from: from + time.Second, to: length}}},
		"it slows down too": {size: 5, faults: []fault{cut, slow, {kind: powerless, node: 4, to: length},
			{kind: slowSyncs, node: 1, from: from, to: length, delay: slow.delay}}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tl.length = length
			if from, pause := tl.check(t).longestPause(0, length); pause > afterRecovery {
				t.Errorf("%v: no write succeeded for %v", from, pause)
			}
		})
	}
}
