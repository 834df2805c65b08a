package doctor

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/rpc/alarms"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// checkReach reports each port that one node cannot reach on another node, and says whether the opposite direction
// works. A node that is unreachable on every port is reported only once.
func (d *Doctor) checkReach(nodes []*Visit) {
	names := d.namesByID()
	explained := d.checkCauses(nodes, names)
	total, failed := map[string]int{}, map[string]int{}
	for _, v := range nodes {
		for _, p := range v.Who.Probes {
			total[target(p)]++
			if p.Error != "" && !explained[p] {
				failed[target(p)]++
			}
		}
	}
	for _, v := range nodes {
		d.checkReachOf(v.Who, names, func(p *pb.PeerProbe) bool { return explained[p] || failed[target(p)] == total[target(p)] })
	}
	for _, to := range sortedKeys(failed) {
		switch {
		case failed[to] < total[to]:
		case strings.Contains(to, ":"):
			d.warn("reach/join", to, fmt.Sprintf("no node is reachable at the join address %s", to), "start the node at that address, or remove the address from join on all nodes")
		default:
			d.Fail("reach", to, fmt.Sprintf("%s is unreachable from all other nodes on all ports", cmp.Or(names[to], to)), "start the node if it is down; if it is running, check that its addresses match seatkeeper members, and check the firewalls")
		}
	}
}

// target returns the node ID or join address that a probe was sent to.
func target(p *pb.PeerProbe) string {
	if p.Id == "" {
		return p.Address
	}
	return p.Id
}

var PortNames = map[string]string{"api": "API", "raft": "Raft", "gossip_tcp": "gossip (TCP)", "gossip_udp": "gossip (UDP)"}

// checkReachOf reports the results of one node's probes. A failed probe is skipped if the callback says that another
// finding already explains the failure.
func (d *Doctor) checkReachOf(w *pb.ExamineResponse, names map[string]string, said func(*pb.PeerProbe) bool) {
	good := map[string][]string{}
	away := map[string]time.Duration{} // the duration of the fastest probe to each node, as an estimate of the round-trip time
	for _, p := range w.Probes {
		to := names[p.Id]
		if to == "" {
			to = p.Address
		}
		switch {
		case p.Error == "":
			good[to] = append(good[to], PortNames[p.Port])
			if took := time.Duration(p.TookUs) * time.Microsecond; len(good[to]) == 1 || took < away[to] {
				away[to] = took
			}
			continue
		case said(p):
			continue
		}
		key, _, _ := strings.Cut(p.Port, "_")
		what := fmt.Sprintf("%s cannot reach %s at %s %s: %s", w.Name, to, PortNames[p.Port], p.Address, p.Error)
		do := fmt.Sprintf("allow connections from %s to %s; check %s.bind and %s.advertise on the target node, and the firewall", w.Name, p.Address, key, key)
		switch {
		case p.Port == "gossip_udp" && slices.Contains(good[to], PortNames["gossip_tcp"]):
			do = "allow UDP as well as TCP on the gossip port; if it is already allowed, make sure that gossip.key and cluster_name match on both nodes"
		case d.reaches(p.Id, w.Id, p.Port):
			what += "; the reverse direction works"
			do = fmt.Sprintf("one direction is blocked; allow connections from %s to %s in the firewall, and check %s.advertise on the target node", w.Name, p.Address, key)
		}
		d.Fail("reach/"+p.Port, w.Name, what, do)
	}
	for _, to := range sortedKeys(good) {
		if trip, most := away[to].Round(time.Millisecond), raftTimeoutOf(w); trip >= most {
			d.Fail("reach/distance", w.Name, fmt.Sprintf("the round-trip time from %s to %s is %v", w.Name, to, trip),
				fmt.Sprintf("the cluster can keep a leader only if the round-trip time is less than raft.timeout (%v); reduce the latency, or raise raft.timeout on all nodes and restart them", most))
			continue
		}
		d.ok("reach", w.Name, "%s reaches %s: %s; fastest response: %v", w.Name, to, strings.Join(good[to], ", "), away[to].Round(100*time.Microsecond))
	}
}

// The unreached function finds a node that cannot connect to the given port of the target node. The results are that
// node's name and the address that it tried. Both results are empty if every node can connect.
func unreached(nodes []*Visit, id, port string) (from, address string) {
	for _, v := range nodes {
		for _, p := range v.Who.Probes {
			if p.Id == id && p.Port == port && p.Error != "" {
				return v.Who.Name, p.Address
			}
		}
	}
	return "", ""
}

func (d *Doctor) reaches(from, to, port string) bool {
	return slices.ContainsFunc(d.node(from).GetProbes(), func(p *pb.PeerProbe) bool { return p.Id == to && p.Port == port && p.Error == "" })
}

// checkCauses reports probes that failed because of an MTU problem or a changed address, not because of a firewall.
// Each cause is reported once. The result is the set of failed probes that have been explained.
func (d *Doctor) checkCauses(nodes []*Visit, names map[string]string) (explained map[*pb.PeerProbe]bool) {
	explained = map[*pb.PeerProbe]bool{}
	moved := map[string]bool{}
	for _, v := range nodes {
		for _, p := range v.Who.Probes {
			if p.DropsLargePackets {
				d.Fail("reach/mtu", v.Who.Name, fmt.Sprintf("small packets from %s reach %s at %s, but large ones do not; the network path has a smaller MTU than the nodes", v.Who.Name, names[p.Id], p.Address), alarms.MTUAdvice)
			}
			if p.Error == "" {
				continue
			}
			if dropsLarge(v.Who, p.Id) || dropsLarge(d.node(p.Id), v.Who.Id) {
				explained[p] = true
			} else if now := d.movedTo(v.Who, p); now != "" {
				explained[p] = true
				if !moved[p.Id] {
					moved[p.Id] = true
					d.Fail("reach/moved", names[p.Id], fmt.Sprintf("%s is now at %s, but %s still tries to reach it at %s", names[p.Id], now, v.Who.Name, p.Address),
						"put the node's current address in its advertise settings and in join on all nodes, then restart it (see docs/operate/membership.md)")
				}
			}
		}
	}
	for id := range moved {
		for _, p := range d.node(id).GetProbes() {
			explained[p] = explained[p] || p.Port == "gossip_udp" // UDP replies are sent to the node's old address
		}
	}
	return explained
}

func dropsLarge(from *pb.ExamineResponse, to string) bool {
	return slices.ContainsFunc(from.GetProbes(), func(p *pb.PeerProbe) bool { return p.Id == to && p.DropsLargePackets })
}

// movedTo checks whether a probe failed because the target node has a new address. The result is the new address, or ""
// if the node has not moved.
func (d *Doctor) movedTo(from *pb.ExamineResponse, p *pb.PeerProbe) string {
	to := d.node(p.Id)
	now := to.GetGossip().GetAdvertise()
	switch p.Port {
	case "api":
		now = to.GetApi().GetAdvertise()
	case "raft":
		now = to.GetRaft().GetAdvertise()
	}
	if now != "" && now != p.Address {
		return now
	}
	// A node that has moved may still advertise its old IP address, because gossip does not resolve the host name
	// again.
	hostOf := func(p *pb.PeerProbe) string {
		host, _, _ := net.SplitHostPort(p.Address)
		return host
	}
	elsewhere := ""
	for _, o := range from.Probes {
		switch {
		case o.Id != p.Id || o.Error != "":
		case hostOf(o) == hostOf(p) || slices.Contains(o.Resolved, hostOf(p)):
			return ""
		case o.Port == "raft" && strings.HasPrefix(p.Port, "gossip"):
			elsewhere = cmp.Or(strings.Join(o.Resolved, ", "), hostOf(o))
		}
	}
	return elsewhere
}
