package manage

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Membership is the part of the node that manages cluster members. On a follower, its methods return
// *cluster.NotLeaderError. If a method returns cluster.ErrUnknown, the change may or may not have been made. Any other
// error means that nothing has changed.
type Membership interface {
	// Autopilot reports the health of the members.
	Autopilot() (cluster.Autopilot, error)
	// AddPeer adds a server as a non-voter and returns its ID.
	AddPeer(ctx context.Context, ref, address string) (id string, err error)
	// ReplacePeer performs the next step of replacing a member.
	ReplacePeer(ctx context.Context, old, next string, begun bool) (cluster.Replacement, error)
	// RetirePeer removes a node, even if it is running, and keeps it out. It returns the node's server ID.
	RetirePeer(ctx context.Context, r cluster.Retirement) (id string, err error)
	// LockedOut reports whether a server is kept out because it was retired. LockedOut also works on a follower.
	LockedOut(id string) bool
	// CheckHistoryKept returns an error if removing a member would lose usage history. The error wraps
	// cluster.ErrCopyingHistory if waiting will help.
	CheckHistoryKept(ctx context.Context, id string) error
	// HistoryPending returns how many parts of the usage history a member has yet to fetch.
	HistoryPending(ctx context.Context, id string) (parts int, err error)
	// ChangeGossipKeys changes the gossip keys of this node only. ChangeGossipKeys also works on a follower.
	ChangeGossipKeys(ids []string, fresh []byte) (inUse []string, err error)
}

// membershipService implements the Membership service.
type membershipService struct {
	pb.UnimplementedMembershipServer
	s *Services
}

// AutopilotState implements pb.MembershipServer.
func (h *membershipService) AutopilotState(context.Context, *pb.AutopilotStateRequest) (*pb.AutopilotStateResponse, error) {
	a, err := h.s.cfg.Node.Autopilot()
	if err != nil {
		return nil, err
	}
	answer := &pb.AutopilotStateResponse{Healthy: a.Healthy, FailureTolerance: uint32(a.FailureTolerance), Leader: a.Leader, Voters: a.Voters,
		Retired: h.s.retired().IDs()}
	for _, x := range a.Servers {
		contact := int64(-1)
		if x.Contact {
			contact = x.LastContact.Milliseconds()
		}
		answer.Servers = append(answer.Servers, &pb.ServerHealth{
			Id: x.ID, Name: x.Name, Address: x.Address, ApiAddress: x.APIAddress, Status: x.Health, Voter: x.Voter, Leader: x.Leader,
			LastContactMs: contact, LastTerm: x.LastTerm, LastIndex: x.LastIndex, Healthy: x.Healthy,
			StableSince: x.StableSince.UTC().Format(time.RFC3339), TieBreaker: x.TieBreaker,
		})
	}
	for _, w := range a.Waiting {
		answer.Waiting = append(answer.Waiting, &pb.WaitingServer{Id: w.ID, Name: w.Name, Address: w.Address, Why: w.Why})
	}
	return answer, nil
}

// AddPeer implements pb.MembershipServer.
func (h *membershipService) AddPeer(ctx context.Context, r *pb.AddPeerRequest) (*pb.AddPeerResponse, error) {
	if r.GetId() == "" {
		return nil, apierror.Invalid("id is missing; specify the server to add")
	}
	id, err := h.s.cfg.Node.AddPeer(ctx, r.GetId(), r.GetAddress())
	if err != nil {
		return nil, membershipError(err)
	}
	return &pb.AddPeerResponse{Id: id}, nil
}

// ReplacePeer implements pb.MembershipServer.
func (h *membershipService) ReplacePeer(ctx context.Context, r *pb.ReplacePeerRequest) (*pb.ReplacePeerResponse, error) {
	switch {
	case r.GetOld() == "":
		return nil, apierror.Invalid("old is missing; specify the dead member to replace")
	case r.GetNew() == "":
		return nil, apierror.Invalid("new is missing; specify the live node that replaces the dead member")
	}
	node := h.s.cfg.Node
	keepHistory := !r.GetDiscardHistory()
	if r.GetBegun() && keepHistory && node.Leading() {
		switch err := node.CheckHistoryKept(ctx, r.GetOld()); {
		case errors.Is(err, cluster.ErrCopyingHistory):
			return &pb.ReplacePeerResponse{Old: r.GetOld(), New: r.GetNew(), Step: "waiting because " + cluster.ErrCopyingHistory.Error()}, nil
		case err != nil:
			return nil, membershipError(err)
		}
	}
	x, err := node.ReplacePeer(ctx, r.GetOld(), r.GetNew(), r.GetBegun())
	if err != nil {
		return nil, membershipError(err)
	}
	if x.Done && keepHistory {
		switch parts, err := node.HistoryPending(ctx, x.New); {
		case err != nil:
			x.Done = false
			x.Step = fmt.Sprintf("%s is a voter; waiting until it has the usage history (%v)", x.New, err)
		case parts > 0:
			x.Done = false
			x.Step = fmt.Sprintf("%s is a voter, and is fetching the usage history (parts left: %d)", x.New, parts)
		}
	}
	return &pb.ReplacePeerResponse{Old: x.Old, New: x.New, Done: x.Done, Step: x.Step}, nil
}

// GossipKeys implements pb.MembershipServer.
func (h *membershipService) GossipKeys(_ context.Context, r *pb.GossipKeysRequest) (*pb.GossipKeysResponse, error) {
	ids, err := h.s.cfg.Node.ChangeGossipKeys(r.GetKeyIds(), r.GetNewKey())
	if err != nil {
		return nil, membershipError(err)
	}
	return &pb.GossipKeysResponse{Id: h.s.cfg.Node.ID(), KeyIds: ids}, nil
}

// membershipError converts a rejected membership change to an "invalid" refusal. It returns errors about leadership and
// timeouts unchanged.
func membershipError(err error) error {
	var notLeader *cluster.NotLeaderError
	if errors.As(err, &notLeader) || errors.Is(err, cluster.ErrUnknown) || errors.Is(err, cluster.ErrNotApplied) ||
		errors.Is(err, cluster.ErrStopped) || errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return apierror.Invalid(err.Error())
}
