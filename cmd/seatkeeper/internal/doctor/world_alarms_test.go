package doctor_test

import (
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/alarms"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"google.golang.org/protobuf/proto"
)

// alarms returns what a server would list for the facts in a node's response, and for the given pools.
func (n *doctorNode) alarms(pools []*pb.PoolStatus) []*pb.Alarm {
	who := n.response
	facts := alarms.Facts{Today: time.Now(), Now: time.Now(), Node: who.Id, Leaderless: who.RaftState.GetLeader() == "", Pools: pools}
	facts.Raised = slices.Clone(n.raised)
	if facts.Leaderless {
		facts.Raised = slices.DeleteFunc(facts.Raised, func(a lease.Alarm) bool { return a.Kind == cluster.AlarmVersion })
	}
	for _, c := range who.Certificates {
		facts.Certificates = append(facts.Certificates, cluster.CertificateEnd{Node: who.Id, Use: c.Use, End: n.w.parseTime(c.NotAfter)})
	}
	for _, t := range who.TokensEnding {
		facts.Tokens = append(facts.Tokens, access.Token{ID: t.Id, Role: access.Client, Expires: lease.DateOf(n.w.parseTime(t.Expires))})
	}

	if who.RaftState.GetState() == "leader" {
		for _, m := range who.RaftState.Members {
			facts.Peers = append(facts.Peers, cluster.Peer{ID: m.Id, Voter: m.Voter})
		}
		facts.WantedVoters = int(who.WantedVoters)
		facts.Backups = who.Backups
		facts.Leading = time.Duration(who.UptimeMs) * time.Millisecond
	}
	return alarms.Messages(facts.List())
}

// poolsWithFreeSeats returns copies of the pools in which the free seats are filled in.
func (w *doctorWorld) poolsWithFreeSeats() (pools []*pb.PoolStatus) {
	for _, p := range w.pools {
		p = proto.CloneOf(p)
		p.Free = new(max(0, p.Total-p.InUse))
		pools = append(pools, p)
	}
	return pools
}

func (w *doctorWorld) parseTime(text string) time.Time {
	at, err := time.Parse(time.RFC3339, text)
	if err != nil {
		w.t.Error(err)
	}
	return at
}
