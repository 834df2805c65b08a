package manage

import (
	"context"
	"fmt"
	"strings"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// RetirePeer implements pb.MembershipServer.
func (h *membershipService) RetirePeer(ctx context.Context, r *pb.RetirePeerRequest) (*pb.RetirePeerResponse, error) {
	if r.GetId() == "" {
		return nil, apierror.Invalid("id is missing; specify the node to retire")
	}
	node := h.s.cfg.Node
	if !node.Leading() {
		return nil, &cluster.NotLeaderError{}
	}
	if err := node.CheckVersion("retiring a node", fsm.RetirementVersion); err != nil {
		return nil, err
	}
	id, err := node.RetirePeer(ctx, cluster.Retirement{Node: r.GetId(), DiscardHistory: r.GetDiscardHistory(), By: auth.CallerOf(ctx).Name})
	if err != nil {
		return nil, membershipError(err)
	}
	return &pb.RetirePeerResponse{Id: id}, nil
}

// AdmitPeer implements pb.MembershipServer. The leader adds the node once gossip shows it.
func (h *membershipService) AdmitPeer(ctx context.Context, r *pb.AdmitPeerRequest) (*pb.AdmitPeerResponse, error) {
	if r.GetId() == "" {
		return nil, apierror.Invalid("id is missing; specify the retired node to admit")
	}
	st, err := h.s.cfg.Node.Read(ctx, func(*lease.Ledger) {})
	if err != nil {
		return nil, err
	}
	id := r.GetId()
	switch named := st.Retired.Named(id); {
	case st.Retired.Has(id):
	case len(named) == 1:
		id = named[0]
	case len(named) > 1:
		return nil, apierror.Invalid(fmt.Sprintf("more than one retired node is named %s; admit each of %s", id, strings.Join(named, ", ")))
	default:
		return nil, apierror.Invalid(fmt.Sprintf("no retired node is called %.80q; seatkeeper operator autopilot state lists the retired nodes", id))
	}
	if _, err := h.s.cfg.Replicate(ctx, fsm.RetireNode{ID: id, Admit: true, By: auth.CallerOf(ctx).Name}); err != nil {
		return nil, err
	}
	return &pb.AdmitPeerResponse{Id: id}, nil
}

// retired returns the retired nodes as this node knows them.
func (s *Services) retired() fsm.Retired { return s.cfg.Node.ReadStale(func(*lease.Ledger) {}).Retired }
