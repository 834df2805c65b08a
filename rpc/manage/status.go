package manage

import (
	"cmp"
	"context"
	"encoding/hex"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/lease/proof"
	"github.com/seatkeeper/seatkeeper/rpc/alarms"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/encode"
	"github.com/seatkeeper/seatkeeper/rpc/listener"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// clusterService implements the Cluster service, which operators, dashboards and exporters use.
type clusterService struct {
	pb.UnimplementedClusterServer
	s *Services
}

func (h *clusterService) Status(ctx context.Context, r *pb.StatusRequest) (*pb.StatusResponse, error) {
	if auth.Hopped(ctx) && r.GetStale() {
		st := h.s.cfg.Node.ReadStale(func(*lease.Ledger) {})
		// Another node is collecting the status of all members, so report only this node.
		return &pb.StatusResponse{ClusterId: st.ClusterID, Nodes: []*pb.NodeStatus{h.self(st)}}, nil
	}
	var reading alarms.Reading
	var sessions, leases int
	var key string
	caller := auth.CallerOf(ctx)
	vendor := caller.Vendor()
	st, err := h.s.cfg.Read(ctx, r.GetStale(), func(ld *lease.Ledger) {
		reading = alarms.Read(ld, alarms.Scope{Tenant: r.GetTenant(), Vendor: vendor, Reader: caller.Token, HideNodes: h.s.cfg.Settings().HideNodeAlarms})
		key = proof.KeyOf(ld)
		if vendor != "" {
			leases = ld.LeasesOfVendor(r.GetTenant(), vendor)
			return
		}
		sessions, leases = ld.CountsOf(r.GetTenant())
	})
	if err != nil {
		return nil, err
	}
	facts := h.s.cfg.Alarms.Facts(reading)
	facts.Raised = caller.Alarms(facts.Raised)
	answer := &pb.StatusResponse{
		ClusterId:     st.ClusterID,
		ClusterKey:    key,
		Epoch:         st.Epoch.Index,
		Nodes:         h.nodes(ctx, st),
		Pools:         facts.Pools,
		ClusterTimeMs: uint64(max(int64(st.Now)/1e6, 0)),
		Calendar:      encode.Date(st.Calendar),
		ActiveAlarms:  alarms.Messages(facts.List()),
		WantedVoters:  uint32(facts.WantedVoters),
		RaftIndex:     st.AppliedIndex,
		Term:          st.AppliedTerm,
		Sessions:      uint32(sessions),
		Leases:        uint32(leases),
		LogVersion:    st.LogVersion,
		Vendor:        vendor,
	}
	if epoch, ok := h.s.cfg.Node.Leader(); ok {
		answer.Leader = epoch.Node
		answer.Epoch = max(answer.Epoch, epoch.Index) // 0 until the leader's first entry is applied
	}
	if r.GetBrief() {
		shorten(answer)
	}
	return answer, nil
}

// self returns the status of this node.
func (h *clusterService) self(st fsm.Status) *pb.NodeStatus {
	id := h.s.cfg.Node.ID()
	n := &pb.NodeStatus{
		Id:           id,
		Role:         "learner",
		AppliedIndex: st.AppliedIndex,
		StateHash:    hex.EncodeToString(st.StateHash[:]),
		Version:      h.s.cfg.Version,
		LogVersion:   maxLogVersion(h.s.cfg.Node),
	}
	for _, p := range h.s.cfg.Node.Peers() {
		if p.ID == id {
			n.Address = p.APIAddress
			n.Role = roleOf(p)
		}
	}
	if h.s.cfg.Node.Leading() {
		n.Role = "leader"
	}
	return n
}

// maxLogVersion returns the highest log version that the node's build supports.
func maxLogVersion(n Node) uint32 {
	if u, ok := n.(interface{ Understands() uint32 }); ok {
		return u.Understands()
	}
	return fsm.LatestVersion
}

func roleOf(p cluster.Peer) string {
	switch {
	case p.Leader:
		return "leader"
	case p.Voter:
		return "follower"
	}
	return "learner"
}

// nodes returns the status that each member reports for itself, in the order of Peers.
func (h *clusterService) nodes(ctx context.Context, st fsm.Status) []*pb.NodeStatus {
	peers := h.s.cfg.Node.Peers()
	found := h.s.cfg.StatusOfPeers(ctx, peers)
	self := h.self(st)
	found[self.GetId()] = self
	out := make([]*pb.NodeStatus, 0, len(peers))
	for _, p := range peers {
		n := found[p.ID]
		if n == nil {
			n = &pb.NodeStatus{Id: p.ID, Role: "unreachable"}
		}
		if n.GetAddress() == "" {
			n.Address = cmp.Or(p.APIAddress, p.LastAPIAddress)
		}
		out = append(out, n)
	}
	return out
}

// StatusLeader returns the current leader. As in Consul, any node can serve this call.
func (h *clusterService) StatusLeader(context.Context, *pb.StatusLeaderRequest) (*pb.StatusLeaderResponse, error) {
	epoch, ok := h.s.cfg.Node.Leader()
	if !ok {
		return &pb.StatusLeaderResponse{}, nil
	}
	return &pb.StatusLeaderResponse{Id: epoch.Node, Address: epoch.APIAddress, Epoch: epoch.Index, Term: epoch.Term}, nil
}

// StatusPeers lists the cluster's members. As in Consul, any node can serve this call. Every program makes it regularly
// to learn the addresses, so programs get only what this node already knows.
func (h *clusterService) StatusPeers(ctx context.Context, _ *pb.StatusPeersRequest) (*pb.StatusPeersResponse, error) {
	peers := h.s.cfg.Node.Peers()
	reported := make(map[string]*pb.NodeStatus)
	if fromProgram(ctx) {
		for _, p := range peers {
			reported[p.ID] = &pb.NodeStatus{AppliedIndex: p.Applied, Version: p.Build, LogVersion: p.LogVersion}
		}
	} else {
		reported = h.s.cfg.StatusOfPeers(ctx, peers)
	}
	self := h.self(h.s.cfg.Node.ReadStale(func(*lease.Ledger) {}))
	reported[self.GetId()] = self
	answer := &pb.StatusPeersResponse{}
	for _, p := range peers {
		state := "follower"
		if p.Leader {
			state = "leader"
		}
		answer.Peers = append(answer.Peers, &pb.Peer{Id: p.ID, Name: p.Name, Address: p.Address, ApiAddress: p.APIAddress,
			State: state, Voter: p.Voter, AppliedIndex: reported[p.ID].GetAppliedIndex(), Health: p.Health, TieBreaker: p.TieBreaker,
			Version: reported[p.ID].GetVersion(), LogVersion: reported[p.ID].GetLogVersion()})
	}
	return answer, nil
}

// fromProgram reports whether a call has a client's access token, or arrived on a connection that is used for seats.
func fromProgram(ctx context.Context) bool {
	token := auth.CallerOf(ctx).Token
	return token != nil && token.Role == access.Client || listener.PeerOf(ctx).UsedForSeats()
}
