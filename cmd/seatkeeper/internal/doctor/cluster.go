package doctor

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/transport"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// These thresholds determine when a measurement becomes a warning or a failure.
const (
	// clockWarn and clockFail limit the difference between wall clocks. License dates and certificates depend on the
	// wall clock, but leases do not. The cluster itself tolerates five minutes.
	clockWarn = 2 * time.Second
	clockFail = time.Minute
	// RateWarn is the most that NTP may slew a clock. At RateFail, the drift exceeds the safety margin of leases.
	RateWarn = 0.0005
	RateFail = 1.0 / lease.MarginParts
	// syncWarn and syncFail limit fsync latency, because every commit waits for an fsync on a quorum of nodes.
	syncWarn = 25 * time.Millisecond
	syncFail = 250 * time.Millisecond
	// legacyLowSpace is the fraction of free space below which a disk counts as nearly full, for older nodes that do
	// not report this themselves.
	legacyLowSpace = 0.10
	// LagWarn entries take a second or two to apply. LagFail is the number of entries between two snapshots.
	LagWarn = 5000
	LagFail = cluster.DefaultSnapshotThreshold
	// silentWarn is how long a follower may go without hearing from the leader. It is many times the election
	// timeout.
	silentWarn = 2 * time.Second
	// spareFiles is the number of file descriptors needed for the log, the store and peers, in addition to client
	// connections.
	spareFiles = 500
)

// spaceWarn is twice the default free-space threshold at which a node treats its disk as nearly full.
var spaceWarn = cluster.LowSpace{Percent: 2 * cluster.DefaultLowPercent, MiB: 2 * cluster.DefaultLowMiB}

// checkCluster evaluates what the nodes report about themselves and each other.
func (d *Doctor) checkCluster() {
	nodes := d.nodes()
	d.checkBind(nodes)
	d.checkIdentity(nodes)
	nodes = slices.DeleteFunc(nodes, func(v *Visit) bool { return v.Who.ClusterId != "" && v.Who.ClusterId != d.cluster() })
	d.checkQuorum(nodes)
	d.checkVersions(nodes)
	d.checkLogVersion(nodes)
	d.checkTokens(nodes)
	d.checkClocks(nodes)
	d.checkGossipKeys(nodes)
	d.checkReach(nodes)
	d.checkTimeouts(nodes)
	d.checkAlarms(nodes)
	d.checkHistory(nodes)
	for _, v := range nodes {
		d.checkLag(v.Who)
		if v.Who.Faults[cluster.FaultDataDir] == "" { // a missing data directory is not the disk's fault
			d.checkDisk(v.Who.Name, v.Who.Disk)
		}
		d.checkNode(v.Who)
	}
}

// checkBind reports nodes that listen only on loopback. This finding is listed first, because it is the most common
// cause of connection problems.
func (d *Doctor) checkBind(nodes []*Visit) {
	var names, binds []string
	others := false
	note := func(name, bind string) {
		if host, _, err := net.SplitHostPort(bind); err == nil && config.IsLoopback(host) && !slices.Contains(names, name) {
			names, binds = append(names, name), append(binds, bind)
		}
	}
	elsewhere := func(address string) {
		host, _, err := net.SplitHostPort(address)
		others = others || err == nil && !config.IsLoopback(host)
	}
	if d.Server != nil {
		note(d.Server.Name, d.Server.API.Bind)
		for _, a := range append([]string{d.Server.API.Advertise, d.Server.Raft.Advertise, d.Server.Raft.Bind, d.Server.Gossip.Advertise}, d.Server.Join...) {
			elsewhere(a)
		}
	}
	for _, v := range nodes {
		note(v.Who.Name, v.Who.Api.GetBind())
		for _, m := range v.Who.RaftState.GetMembers() {
			elsewhere(m.Address)
		}
	}
	if len(names) == 0 {
		return
	}
	x := Finding{Level: LevelWarn, Check: "bind", Node: strings.Join(names, ", "), first: true,
		What: fmt.Sprintf("bound to loopback only: %s (api.bind %s); no other host reaches that", strings.Join(names, ", "), strings.Join(binds, ", ")),
		Do:   "set api.bind: 0.0.0.0:7800 and api.advertise: THIS-HOST:7800 (with tls and tokens), the same for raft and gossip if nodes are on other hosts, and restart; nothing to do if all clients are on this host"}
	if others {
		x.Level = LevelFail
	}
	d.add(x)
}

// checkIdentity finds addresses that lead to another cluster or to the wrong node, and nodes that have the same ID.
func (d *Doctor) checkIdentity(nodes []*Visit) {
	ours := d.cluster()
	for _, v := range d.visits {
		if id := v.clusterID(); id != "" && id != ours {
			d.Fail("cluster", v.name(), fmt.Sprintf("at %s answers cluster %s, the others are of %s", v.address, id, ours), "take the address out of SEATKEEPER_ADDR (--addr), or point it at a node of the right cluster")
		}
	}
	for _, v := range d.visits {
		if first := d.node(v.Who.GetId()); first != nil && first.Raft.GetAdvertise() != v.Who.Raft.GetAdvertise() {
			d.Fail("cluster/name", first.Name, fmt.Sprintf("two nodes are %s, at %s and at %s: a machine or its data directory was copied", first.Id, first.Raft.GetAdvertise(), v.Who.Raft.GetAdvertise()),
				"stop the copy at once, and start it with a name of its own and an empty data directory")
		}
	}
	for _, v := range nodes {
		for _, p := range v.Who.Probes {
			// checkQuorum reports nodes that have not joined a cluster yet.
			foreign := p.ClusterId != v.Who.ClusterId && p.ClusterId != "" && v.Who.ClusterId != ""
			if p.Port == "api" && p.Error == "" && (p.AnsweredId != p.Id || foreign) {
				d.Fail("cluster", v.Who.Name, fmt.Sprintf("%s looks for %s at %s and finds %s of cluster %s", v.Who.Name, p.Id, p.Address, p.AnsweredId, p.ClusterId),
					"check api.advertise of that node, and what its name resolves to on "+v.Who.Name)
			}
		}
	}
}

// cluster returns the cluster ID that most nodes report, preferring the first one in a tie. It returns "" if no node
// reported one.
func (d *Doctor) cluster() (ours string) {
	count := map[string]int{}
	for _, v := range d.visits {
		if id := v.clusterID(); id != "" {
			count[id]++
		}
	}
	for _, v := range d.visits {
		if id := v.clusterID(); count[id] > count[ours] {
			ours = id
		}
	}
	return ours
}

func (v *Visit) clusterID() string {
	switch {
	case v.Who != nil:
		return v.Who.ClusterId
	case v.health != nil:
		return v.health.ClusterID
	}
	return ""
}

// checkQuorum reports which node is the leader, or why there is none.
func (d *Doctor) checkQuorum(nodes []*Visit) {
	var newest *pb.RaftState
	for _, v := range nodes {
		s := v.Who.RaftState
		if len(s.GetMembers()) == 0 {
			do := "check join, gossip.key and cluster_name on it and on the others, and that as many nodes run as bootstrap_expect says"
			if from, at := unreached(nodes, v.Who.Id, "raft"); from != "" {
				do = fmt.Sprintf("%s does not reach it at its Raft address %s, and a leader that does not cannot take it in: check raft.bind and raft.advertise on it, and the firewall", from, at)
			}
			d.Fail("quorum", v.Who.Name, fmt.Sprintf("%s belongs to no cluster yet; by gossip it sees %s", v.Who.Name, joinOrNone(v.Who.GossipMembers)), do)
			continue
		}
		if newest == nil || s.CommitIndex > newest.CommitIndex {
			newest = s
		}
	}
	if newest == nil {
		return
	}
	voters, there, missing := 0, 0, []string{}
	for _, m := range newest.Members {
		if !m.Voter {
			continue
		}
		voters++
		if slices.ContainsFunc(nodes, func(v *Visit) bool { return v.Who.Id == m.Id }) {
			there++
		} else {
			missing = append(missing, m.Id)
		}
	}
	leaders := d.leaders(nodes)
	switch {
	case len(leaders) == 0 && len(missing) == 0:
		d.Fail("quorum", "", fmt.Sprintf("no leader, though all %d voters answer", voters), "what keeps them from electing one is in the other findings, or in their logs; then the runbook, No leader")
	case len(leaders) == 0:
		d.Fail("quorum", "", fmt.Sprintf("no leader: %d of %d voters answer and %d are needed; %s missing", there, voters, voters/2+1, strings.Join(missing, ", ")),
			"start the missing nodes and see that they reach each other's Raft port; for good lost: the runbook, No leader")
	case len(missing) > 0:
		d.warn("quorum", "", fmt.Sprintf("%s leads; of %d voters %s do not answer here", leaders[0], voters, strings.Join(missing, ", ")),
			fmt.Sprintf("bring them back: the cluster works with %d of %d; what is lost for good is replaced as the runbook says (A node is lost)", voters/2+1, voters))
	default:
		d.ok("quorum", "", "%s leads; all %d voters answer", leaders[0], voters)
	}
	switch {
	case voters == 1 && len(newest.Members) > 1:
		d.warn("quorum", "", fmt.Sprintf("one of %d members votes: the cluster stops with it", len(newest.Members)), "seatkeeper operator autopilot state shows what keeps the others from their votes")
	case voters > 0 && voters%2 == 0:
		d.warn("quorum", "", fmt.Sprintf("%d voters survive the loss of %d, the same as %d", voters, (voters-1)/2, voters-1), "add a node, or remove one: three or five voters")
	}
}

// checkVotes reports why members have not been promoted to voters. Nodes that cannot join at all are reported by
// alarms.
func (d *Doctor) checkVotes(ctx context.Context, api pb.MembershipClient) {
	state, _ := api.AutopilotState(ctx, &pb.AutopilotStateRequest{}) // this fails without a leader, which checkQuorum reports
	for _, w := range state.GetWaiting() {
		for _, s := range state.Servers {
			if s.Id == w.Id {
				what, do, _ := strings.Cut(w.Why, "; ")
				d.warn("quorum/vote", w.Name, what, cmp.Or(do, "wait")+" (runbook, Grow a cluster)")
			}
		}
	}
}

// leaders returns the node that reports being the leader or, if none does, the leaders that the other nodes name.
func (d *Doctor) leaders(nodes []*Visit) (list []string) {
	for _, v := range nodes {
		if l := v.Who.RaftState.GetLeader(); l != "" && !slices.Contains(list, l) {
			list = append(list, l)
		}
	}
	if l := d.leading(); l != nil {
		return []string{l.Id}
	}
	return list
}

func joinOrNone(list []string) string {
	if len(list) == 0 {
		return "nobody"
	}
	return strings.Join(list, ", ")
}

func (d *Doctor) checkVersions(nodes []*Visit) {
	by := map[string][]string{}
	for _, v := range nodes {
		by[v.Who.Version] = append(by[v.Who.Version], v.Who.Name)
	}
	if len(by) < 2 {
		return
	}
	d.warn("version", "", "versions differ: "+describeByValue(by), "finish the upgrade: one node at a time, followers first (runbook, Upgrade)")
}

// describeByValue lists the nodes that have each value, as in "v1 on node-1, node-2; v2 on node-3".
func describeByValue(by map[string][]string) string {
	var parts []string
	for value, names := range by {
		slices.Sort(names)
		parts = append(parts, cmp.Or(value, "none")+" on "+strings.Join(names, ", "))
	}
	slices.Sort(parts)
	return strings.Join(parts, "; ")
}

// checkClocks compares each wall clock, including this host's, with the median of all of them. It also compares each
// node's clock rate with this host's.
func (d *Doctor) checkClocks(nodes []*Visit) {
	offsets := []time.Duration{0}
	for _, v := range nodes {
		if v.First != nil {
			ahead, _ := v.First.offset()
			offsets = append(offsets, ahead)
		}
	}
	slices.Sort(offsets)
	middle := offsets[(len(offsets)-1)/2]
	if off := (-middle).Abs(); off > clockWarn {
		d.warn("clock", config.OSHost(), fmt.Sprintf("the clock of this machine is %s %s those of the nodes", off.Round(time.Second), aheadOrBehind(-middle)), "synchronise it: chronyc makestep, or systemctl restart systemd-timesyncd")
	}
	for _, v := range nodes {
		if v.First != nil {
			d.JudgeClock(v, middle)
		}
	}
}

func (d *Doctor) JudgeClock(v *Visit, middle time.Duration) {
	ahead, uncertainty := v.First.offset()
	off := ahead - middle
	const sync = "synchronise it with the others: chronyc makestep, or systemctl restart systemd-timesyncd"
	text := fmt.Sprintf("the clock of %s is %s %s the others'", v.Who.Name, off.Abs().Round(time.Second), aheadOrBehind(off))
	switch {
	case off.Abs()-uncertainty > clockFail:
		d.Fail("clock", v.Who.Name, text+": licence dates and certificates go by it", sync)
	case off.Abs()-uncertainty > clockWarn:
		d.warn("clock", v.Who.Name, text, sync)
	default:
		d.ok("clock", v.Who.Name, "the clock of %s is within %s of the others'", v.Who.Name, max(off.Abs(), uncertainty, time.Millisecond).Round(time.Millisecond))
	}
	rate, unsure, ok := v.rate()
	wrong := max(rate-1, 1-rate) - unsure
	text = fmt.Sprintf("the clock that leases run on goes %.4f times as fast on %s as here", rate, v.Who.Name)
	switch {
	case !ok:
	case wrong > RateFail:
		d.Fail("clock/rate", v.Who.Name, text+": more than leases allow for", "do not let this node lead (seatkeeper operator raft transfer-leader), and look at its clock source (/sys/devices/system/clocksource)")
	case wrong > RateWarn:
		d.warn("clock/rate", v.Who.Name, text, "look at its clock source (/sys/devices/system/clocksource) or its hypervisor")
	}
}

func aheadOrBehind(off time.Duration) string {
	if off > 0 {
		return "ahead of"
	}
	return "behind"
}

// checkGossipKeys compares the IDs of the nodes' gossip keys with each other and with the key in the local config.
func (d *Doctor) checkGossipKeys(nodes []*Visit) {
	by := map[string][]string{}
	for _, v := range nodes {
		by[v.Who.GossipKeyId] = append(by[v.Who.GossipKeyId], v.Who.Name)
	}
	if d.Server != nil {
		if keys, err := d.Server.Gossip.GossipKeys(); err == nil && len(keys) > 0 {
			id := transport.GossipKeyID(d.gossipKeyInUse(keys))
			by[id] = append(by[id], d.Server.File)
		}
	}
	if len(by) < 2 {
		return
	}
	d.Fail("gossip/key", "", "the gossip key is not the same everywhere: "+describeByValue(by),
		"put the same gossip.key into every node's config and restart; while keys are being replaced: finish it (runbook, Rotate certificates and keys)")
}

// raftTimeoutOf returns a node's Raft timeout. Older releases do not report it, so the default is assumed.
func raftTimeoutOf(w *pb.ExamineResponse) time.Duration {
	if ms := w.RaftState.GetTimeoutMs(); ms > 0 {
		return time.Duration(ms) * time.Millisecond
	}
	return cluster.DefaultRaftTimeout
}

// checkTimeouts warns if the nodes have different Raft timeouts.
func (d *Doctor) checkTimeouts(nodes []*Visit) {
	by := map[string][]string{}
	for _, v := range nodes {
		t := raftTimeoutOf(v.Who).String()
		by[t] = append(by[t], v.Who.Name)
	}
	if len(by) > 1 {
		d.warn("raft/timeout", "", "raft.timeout is not the same everywhere: "+describeByValue(by),
			"put the same raft.timeout into every node's config and restart one after the other: the shortest one makes needless elections")
	}
}

func sortedKeys[V any](m map[string]V) []string {
	var keys []string
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}

func (d *Doctor) namesByID() map[string]string {
	names := map[string]string{}
	for _, v := range d.nodes() {
		for _, m := range v.Who.RaftState.GetMembers() {
			names[m.Id] = m.Id
		}
	}
	for _, v := range d.nodes() {
		names[v.Who.Id] = v.Who.Name
	}
	return names
}

// checkLag reports how far a follower is behind the leader.
func (d *Doctor) checkLag(w *pb.ExamineResponse) {
	leader, s := d.leading(), w.RaftState
	if leader == nil || leader.Id == w.Id || s == nil || leader.RaftState == nil {
		return
	}
	behind := max(int64(leader.RaftState.CommitIndex)-int64(s.AppliedIndex), 0)
	const do = "look at its disk and the network to the leader; a restart catches up from a snapshot"
	text := fmt.Sprintf("%s is %d entries behind the leader", w.Name, behind)
	switch silent := time.Duration(s.LastContactMs) * time.Millisecond; {
	case behind > LagFail:
		d.Fail("lag", w.Name, text, do)
	case behind > LagWarn:
		d.warn("lag", w.Name, text, do)
	case silent > silentWarn:
		d.warn("lag", w.Name, fmt.Sprintf("%s has not heard of the leader for %s", w.Name, silent.Round(time.Millisecond)), "check the way from the leader to its Raft port")
	default:
		d.ok("lag", w.Name, "%s follows, %d entries behind", w.Name, behind)
	}
}
