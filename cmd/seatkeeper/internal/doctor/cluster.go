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

// From when on a number is worth a finding, each with its reason.
const (
	// clockWarn and clockFail are how far calendars may be apart: licence dates and
	// certificates go by them, leases do not. The cluster believes five minutes.
	clockWarn = 2 * time.Second
	clockFail = time.Minute
	// RateWarn is what NTP may steer by; at 1/lease.MarginParts leases lose their safety.
	RateWarn = 0.0005
	RateFail = 1.0 / lease.MarginParts
	// syncWarn and syncFail: every commit waits for an fsync on a majority.
	syncWarn = 25 * time.Millisecond
	syncFail = 250 * time.Millisecond
	// spaceOld is where nodes that do not say so take their disk for nearly full.
	spaceOld = 0.10
	// LagWarn entries take a second or two to apply; LagFail is a whole snapshot.
	LagWarn = 5000
	LagFail = cluster.DefaultSnapshotThreshold
	// silentWarn is many times what a follower waits before it elects.
	silentWarn = 2 * time.Second
	// spareFiles are open files beside connections: the log, the store, peers.
	spareFiles = 500
)

// spaceWarn is twice what makes a disk nearly full, unless the node is told otherwise.
var spaceWarn = cluster.LowSpace{Percent: 2 * cluster.DefaultLowPercent, MiB: 2 * cluster.DefaultLowMiB}

// judgeCluster looks at what the nodes say of themselves and of each other.
func (d *Doctor) judgeCluster() {
	nodes := d.nodes()
	d.judgeBind(nodes)
	d.judgeIdentity(nodes)
	nodes = slices.DeleteFunc(nodes, func(v *Visit) bool { return v.Who.ClusterId != "" && v.Who.ClusterId != d.cluster() })
	d.judgeQuorum(nodes)
	d.judgeVersions(nodes)
	d.judgeLogVersion(nodes)
	d.judgeTokens(nodes)
	d.judgeClocks(nodes)
	d.judgeGossipKeys(nodes)
	d.judgeReach(nodes)
	d.judgeTimeouts(nodes)
	d.judgeAlarms(nodes)
	d.judgeHistory(nodes)
	for _, v := range nodes {
		d.judgeLag(v.Who)
		if v.Who.Faults[cluster.FaultDataDir] == "" { // else the disk is not to blame
			d.judgeDisk(v.Who.Name, v.Who.Disk)
		}
		d.judgeNode(v.Who)
	}
}

// judgeBind is said first: a node that listens on loopback only is what most calls for
// help come down to.
func (d *Doctor) judgeBind(nodes []*Visit) {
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

// judgeIdentity finds addresses at which another cluster answers.
func (d *Doctor) judgeIdentity(nodes []*Visit) {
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
			// Who has no cluster yet is judgeQuorum's.
			foreign := p.ClusterId != v.Who.ClusterId && p.ClusterId != "" && v.Who.ClusterId != ""
			if p.Port == "api" && p.Error == "" && (p.AnsweredId != p.Id || foreign) {
				d.Fail("cluster", v.Who.Name, fmt.Sprintf("%s looks for %s at %s and finds %s of cluster %s", v.Who.Name, p.Id, p.Address, p.AnsweredId, p.ClusterId),
					"check api.advertise of that node, and what its name resolves to on "+v.Who.Name)
			}
		}
	}
}

// cluster is the id that most nodes have, and of those with as many the first; "" if
// nobody told.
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

// judgeQuorum says who leads, and why nobody does.
func (d *Doctor) judgeQuorum(nodes []*Visit) {
	var newest *pb.RaftState
	for _, v := range nodes {
		s := v.Who.RaftState
		if len(s.GetMembers()) == 0 {
			do := "check join, gossip.key and cluster_name on it and on the others, and that as many nodes run as bootstrap_expect says"
			if from, at := unreached(nodes, v.Who.Id, "raft"); from != "" {
				do = fmt.Sprintf("%s does not reach it at its Raft address %s, and a leader that does not cannot take it in: check raft.bind and raft.advertise on it, and the firewall", from, at)
			}
			d.Fail("quorum", v.Who.Name, fmt.Sprintf("%s belongs to no cluster yet; by gossip it sees %s", v.Who.Name, orNobody(v.Who.GossipMembers)), do)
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

// judgeVotes says what keeps members from their votes. Nodes that cannot join are alarms.
func (d *Doctor) judgeVotes(ctx context.Context, api pb.MembershipClient) {
	state, _ := api.AutopilotState(ctx, &pb.AutopilotStateRequest{}) // without a leader, that is the finding
	for _, w := range state.GetWaiting() {
		for _, s := range state.Servers {
			if s.Id == w.Id {
				what, do, _ := strings.Cut(w.Why, "; ")
				d.warn("quorum/vote", w.Name, what, cmp.Or(do, "wait")+" (runbook, Grow a cluster)")
			}
		}
	}
}

// leaders are the leaders that nodes know, the most named first.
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

func orNobody(list []string) string {
	if len(list) == 0 {
		return "nobody"
	}
	return strings.Join(list, ", ")
}

func (d *Doctor) judgeVersions(nodes []*Visit) {
	by := map[string][]string{}
	for _, v := range nodes {
		by[v.Who.Version] = append(by[v.Who.Version], v.Who.Name)
	}
	if len(by) < 2 {
		return
	}
	d.warn("version", "", "versions differ: "+spread(by), "finish the upgrade: one node at a time, followers first (runbook, Upgrade)")
}

// spread says which nodes have which value.
func spread(by map[string][]string) string {
	var parts []string
	for value, names := range by {
		slices.Sort(names)
		parts = append(parts, cmp.Or(value, "none")+" on "+strings.Join(names, ", "))
	}
	slices.Sort(parts)
	return strings.Join(parts, "; ")
}

// judgeClocks compares calendars with the median of all, ours too, and rates with ours.
func (d *Doctor) judgeClocks(nodes []*Visit) {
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
		d.warn("clock", config.OSHost(), fmt.Sprintf("the clock of this machine is %s %s those of the nodes", off.Round(time.Second), aheadOr(-middle)), "synchronise it: chronyc makestep, or systemctl restart systemd-timesyncd")
	}
	for _, v := range nodes {
		if v.First != nil {
			d.JudgeClock(v, middle)
		}
	}
}

func (d *Doctor) JudgeClock(v *Visit, middle time.Duration) {
	ahead, give := v.First.offset()
	off := ahead - middle
	const sync = "synchronise it with the others: chronyc makestep, or systemctl restart systemd-timesyncd"
	text := fmt.Sprintf("the clock of %s is %s %s the others'", v.Who.Name, off.Abs().Round(time.Second), aheadOr(off))
	switch {
	case off.Abs()-give > clockFail:
		d.Fail("clock", v.Who.Name, text+": licence dates and certificates go by it", sync)
	case off.Abs()-give > clockWarn:
		d.warn("clock", v.Who.Name, text, sync)
	default:
		d.ok("clock", v.Who.Name, "the clock of %s is within %s of the others'", v.Who.Name, max(off.Abs(), give, time.Millisecond).Round(time.Millisecond))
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

func aheadOr(off time.Duration) string {
	if off > 0 {
		return "ahead of"
	}
	return "behind"
}

// judgeGossipKeys compares what is told of the keys, among the nodes and with the config.
func (d *Doctor) judgeGossipKeys(nodes []*Visit) {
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
	d.Fail("gossip/key", "", "the gossip key is not the same everywhere: "+spread(by),
		"put the same gossip.key into every node's config and restart; while keys are being replaced: finish it (runbook, Rotate certificates and keys)")
}

// raftTimeoutOf is what a node waits for its leader; older builds do not say it.
func raftTimeoutOf(w *pb.ExamineResponse) time.Duration {
	if ms := w.RaftState.GetTimeoutMs(); ms > 0 {
		return time.Duration(ms) * time.Millisecond
	}
	return cluster.DefaultRaftTimeout
}

// judgeTimeouts finds nodes that give a leader less time than the others do.
func (d *Doctor) judgeTimeouts(nodes []*Visit) {
	by := map[string][]string{}
	for _, v := range nodes {
		t := raftTimeoutOf(v.Who).String()
		by[t] = append(by[t], v.Who.Name)
	}
	if len(by) > 1 {
		d.warn("raft/timeout", "", "raft.timeout is not the same everywhere: "+spread(by),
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

// judgeLag compares a follower with the leader.
func (d *Doctor) judgeLag(w *pb.ExamineResponse) {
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
