package doctor

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// judgeReach says which ports of which nodes others do not reach, and whether the other way
// is open. A node that nobody reaches on any port is said once.
func (d *Doctor) judgeReach(nodes []*Visit) {
	names := d.namesByID()
	explained := d.judgeCauses(nodes, names)
	total, failed := map[string]int{}, map[string]int{}
	for _, v := range nodes {
		for _, p := range v.Who.Probes {
			total[whom(p)]++
			if p.Error != "" && !explained[p] {
				failed[whom(p)]++
			}
		}
	}
	for _, v := range nodes {
		d.judgeReachOf(v.Who, names, func(p *pb.PeerProbe) bool { return explained[p] || failed[whom(p)] == total[whom(p)] })
	}
	for _, to := range sortedKeys(failed) {
		switch {
		case failed[to] < total[to]:
		case strings.Contains(to, ":"):
			d.warn("reach/join", to, fmt.Sprintf("nobody answers at %s, an address of join", to), "start the node that belongs there, or take the address out of join on all nodes")
		default:
			d.Fail("reach", to, fmt.Sprintf("%s is reached by nobody, on no port", cmp.Or(names[to], to)), "is it up? Start it; if it runs, see that its addresses are those that seatkeeper members shows, and the firewalls between")
		}
	}
}

// whom a probe was meant for: a server id, or a join address.
func whom(p *pb.PeerProbe) string {
	if p.Id == "" {
		return p.Address
	}
	return p.Id
}

var PortNames = map[string]string{"api": "API", "raft": "Raft", "gossip_tcp": "gossip (TCP)", "gossip_udp": "gossip (UDP)"}

// judgeReachOf is the part of one node; the failures for which said is true have their finding elsewhere.
func (d *Doctor) judgeReachOf(w *pb.ExamineResponse, names map[string]string, said func(*pb.PeerProbe) bool) {
	good := map[string][]string{}
	away := map[string]time.Duration{} // the quickest answer: none comes sooner than a round trip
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
		what := fmt.Sprintf("%s does not reach %s at %s %s: %s", w.Name, to, PortNames[p.Port], p.Address, p.Error)
		do := fmt.Sprintf("open the way from %s to %s; check %s.bind and %s.advertise there, and the firewall", w.Name, p.Address, key, key)
		switch {
		case p.Port == "gossip_udp" && slices.Contains(good[to], PortNames["gossip_tcp"]):
			do = "allow UDP as well as TCP on the gossip port; if it is allowed: gossip.key and cluster_name must be the same on both"
		case d.reaches(p.Id, w.Id, p.Port):
			what += "; the other way is open"
			do = fmt.Sprintf("one direction is blocked: allow connections from %s to %s in the firewall, and check %s.advertise there", w.Name, p.Address, key)
		}
		d.Fail("reach/"+p.Port, w.Name, what, do)
	}
	for _, to := range sortedKeys(good) {
		if trip, most := away[to].Round(time.Millisecond), raftTimeoutOf(w); trip >= most {
			d.Fail("reach/distance", w.Name, fmt.Sprintf("a message from %s to %s and its answer take %v", w.Name, to, trip),
				fmt.Sprintf("nodes have a leader only if that is less than raft.timeout (%v): see what slows the network, or raise it on all nodes and restart them", most))
			continue
		}
		d.ok("reach", w.Name, "%s reaches %s: %s; the quickest answer took %v", w.Name, to, strings.Join(good[to], ", "), away[to].Round(100*time.Microsecond))
	}
}

// unreached names a node that does not reach that port of another one, and the address it tried;
// "" if all do.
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

// judgeCauses reports what makes probes fail and is no firewall, each cause once, and returns the
// probes that this explains.
func (d *Doctor) judgeCauses(nodes []*Visit, names map[string]string) (explained map[*pb.PeerProbe]bool) {
	explained = map[*pb.PeerProbe]bool{}
	moved := map[string]bool{}
	for _, v := range nodes {
		for _, p := range v.Who.Probes {
			if p.DropsLargePackets {
				d.Fail("reach/mtu", v.Who.Name, fmt.Sprintf("small packets from %s reach %s at %s and large ones do not: the path has a smaller MTU than its ends", v.Who.Name, names[p.Id], p.Address), mendMTU)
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
					d.Fail("reach/moved", names[p.Id], fmt.Sprintf("%s is at %s, and %s looks for it at %s", names[p.Id], now, v.Who.Name, p.Address),
						"put its present address into its own advertise keys and into join on all nodes, then restart it (runbook, All addresses change)")
				}
			}
		}
	}
	for id := range moved {
		for _, p := range d.node(id).GetProbes() {
			explained[p] = explained[p] || p.Port == "gossip_udp" // the answers go to where it was
		}
	}
	return explained
}

func dropsLarge(from *pb.ExamineResponse, to string) bool {
	return slices.ContainsFunc(from.GetProbes(), func(p *pb.PeerProbe) bool { return p.Id == to && p.DropsLargePackets })
}

// movedTo returns where the node of a failed probe is, if that is not where it was tried.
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
	// It may not know itself: gossip has the address that its name had when it was last resolved.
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
