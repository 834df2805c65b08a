package alarms

import (
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// This file reads the list from a server's response. A server of log version 6 or earlier sends no list, so the rules are
// applied to the other fields of its response.

// OfStatus returns the alarms in a response from Cluster.Status. It may fill in fields of the pools that the server has
// not set.
func OfStatus(st *pb.StatusResponse) []*pb.Alarm {
	if st.ListsAlarms {
		return st.ActiveAlarms
	}
	f := Facts{Raised: raisedIn(st.Raised, st.Alarms), WantedVoters: int(st.WantedVoters), Pools: st.Pools, Leaderless: st.Leader == ""}
	f.Today = time.Now()
	if calendar, err := time.Parse(time.RFC3339, st.Calendar); err == nil {
		f.Today = calendar
	}
	reached := 0
	for _, n := range st.Nodes {
		peer := cluster.Peer{ID: n.Id, Voter: true}
		f.Peers = append(f.Peers, peer)
		if n.Role == "unreachable" && !f.Leaderless {
			f.Health.Servers = append(f.Health.Servers, cluster.ServerHealth{Peer: peer})
		} else {
			reached++
		}
	}
	f.Health.FailureTolerance = max(0, reached-len(st.Nodes)/2-1)
	for _, p := range st.Pools {
		addCounts(p)
	}
	return Messages(f.List())
}

// addCounts sets the fields Free and Ends if the server is too old to have set them.
func addCounts(p *pb.PoolStatus) {
	if p.Free != nil {
		return
	}
	p.Free = new(max(0, p.Total-p.InUse-p.Reserved-p.HeldBack))
	if len(p.Ends) == 0 && p.Expiry != "" {
		p.Ends = []*pb.PoolEnd{{Seats: p.Total, At: p.Expiry, Tz: p.Tz, GraceEnd: p.GraceEnd}}
	}
}

// OfNode returns the alarms in a response from Diagnosis.Examine.
func OfNode(w *pb.ExamineResponse, now time.Time) []*pb.Alarm {
	if w.ListsAlarms {
		return w.ActiveAlarms
	}
	f := Facts{Today: now, Now: now, Node: w.Id, Raised: raisedIn(w.Raised, w.Alarms), Leaderless: w.RaftState.GetLeader() == ""}
	if f.Leaderless { // the node may not have replayed its log yet
		f.Raised = slices.DeleteFunc(f.Raised, func(a lease.Alarm) bool { return a.Kind == cluster.AlarmVersion })
	}
	for _, c := range w.Certificates {
		if end, err := time.Parse(time.RFC3339, c.NotAfter); err == nil {
			f.Certificates = append(f.Certificates, cluster.CertificateEnd{Node: w.Id, Use: c.Use, End: end})
		}
	}
	for _, t := range w.TokensEnding {
		if end, err := time.Parse(time.RFC3339, t.Expires); err == nil {
			role, _ := access.ParseRole(t.Role) // the role only appears in the text
			f.Tokens = append(f.Tokens, access.Token{ID: t.Id, Role: role, Expires: lease.DateOf(end)})
		}
	}
	if w.RaftState.GetState() == "leader" {
		for _, m := range w.RaftState.Members {
			f.Peers = append(f.Peers, cluster.Peer{ID: m.Id, Voter: m.Voter})
		}
		f.WantedVoters = int(w.WantedVoters)
		f.Backups = w.Backups
		f.Leading = time.Duration(w.UptimeMs) * time.Millisecond
	}
	return Messages(f.List())
}

// raisedIn returns the alarms in the legacy fields. The oldest releases send only the text of each alarm.
func raisedIn(messages []*pb.Alarm, texts []string) (raised []lease.Alarm) {
	for _, a := range messages {
		x := lease.Alarm{Kind: a.Kind, Subject: a.Subject, Text: a.Text}
		tenant, rest, _ := strings.Cut(a.Subject, "/") // these servers send the tenant and the feature only in the subject
		switch a.Kind {
		case lease.AlarmGrace, lease.AlarmOverUse, lease.AlarmSoftLimit, lease.AlarmReclaimed, lease.AlarmRevoked:
			x.Tenant = tenant
			x.Feature, _, _ = strings.Cut(rest, "/")
		case lease.AlarmMirror, lease.AlarmBookingUnused, lease.AlarmFenceLifted:
			x.Tenant = tenant
		}
		raised = append(raised, x)
	}
	if len(messages) > 0 {
		return raised
	}
	for _, text := range texts {
		raised = append(raised, lease.Alarm{Subject: text, Text: text})
	}
	return raised
}
