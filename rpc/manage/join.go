package manage

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// A join token is short-lived, because it gives its holder the cluster's keys.
const (
	DefaultJoinTokenLife = time.Hour
	MaxJoinTokenLife     = 24 * time.Hour
)

// maxJoinAddress is the length of the longest DNS name with a port.
const maxJoinAddress = 259

// Enrollment supplies what a new node needs to join the cluster. Its methods fail if this node lacks the CA's key.
type Enrollment interface {
	// Target returns the part of a join token that identifies the cluster.
	Target() (*pb.JoinTarget, error)
	// Settings returns the cluster's keys, and the settings that all nodes share.
	Settings() (*pb.JoinResponse, error)
	// WhyNewNodeWaits explains why a new node will not become a voter by itself, or returns "".
	WhyNewNodeWaits(name string) string
}

var errNoTLS = errors.New("TLS is disabled")

func (s *Services) cannotEnroll(cause error) error {
	return apierror.Invalid(fmt.Sprintf("join tokens need the CA's key on every node, but on %s, %v: set up new nodes by hand, or switch to automatic certificates (see docs/deploy/tls.md)",
		s.cfg.Node.ID(), cause))
}

func (s *Services) joinTarget(life time.Duration) (*pb.JoinTarget, error) {
	if life > MaxJoinTokenLife {
		return nil, apierror.Invalid("a join token can be valid for at most 24 hours; choose a shorter lifetime")
	}
	if s.cfg.Enrollment == nil {
		return nil, s.cannotEnroll(errNoTLS)
	}
	target, err := s.cfg.Enrollment.Target()
	if err != nil {
		return nil, s.cannotEnroll(err)
	}
	return target, nil
}

// Join implements pb.MembershipServer. It does not change the membership. The leader adds the node once the node has
// started and is visible through gossip.
func (h *membershipService) Join(ctx context.Context, r *pb.JoinRequest) (*pb.JoinResponse, error) {
	if err := decode.CheckName("name", r.GetName()); err != nil {
		return nil, err
	}
	if r.GetName() == "" || r.GetAddress() == "" || len(r.GetAddress()) > maxJoinAddress {
		return nil, apierror.Invalid("name or address is missing or too long; specify the new node's name and its Raft address")
	}
	if _, err := h.s.cfg.Node.Read(ctx, func(*lease.Ledger) {}); err != nil {
		return nil, err // a follower redirects to the leader
	}
	if retired := h.s.retired().Named(r.GetName()); len(retired) > 0 {
		return nil, apierror.Invalid(fmt.Sprintf("the node %s with the same name was retired; choose another name with --name, or first run seatkeeper operator raft admit-peer %[1]s", retired[0]))
	}
	if h.s.cfg.Enrollment == nil {
		return nil, h.s.cannotEnroll(errNoTLS)
	}
	settings, err := h.s.cfg.Enrollment.Settings()
	if err != nil {
		return nil, h.s.cannotEnroll(err)
	}
	if settings.Replaces, err = replacedBy(r, h.s.cfg.Node.Peers()); err != nil {
		return nil, err
	}
	settings.Waiting = h.s.cfg.Enrollment.WhyNewNodeWaits(r.GetName())
	who := auth.CallerOf(ctx)
	cmd := fsm.JoinNode{Name: r.GetName(), Address: r.GetAddress(), From: who.IP}
	if who.Token != nil {
		cmd.TokenID = who.Token.ID
	}
	if _, err := h.s.cfg.Replicate(ctx, cmd); err != nil {
		return nil, err
	}
	h.s.cfg.Logger.Warn("gave the cluster's keys to a joining node", "name", cmd.Name, "raft", cmd.Address, "from", cmd.From, "token", cmd.TokenID)
	return settings, nil
}

// replacedBy returns the ID of a dead member that has the new node's name or address. If such a member is alive, the
// result is an error.
func replacedBy(r *pb.JoinRequest, peers []cluster.Peer) (id string, err error) {
	for _, p := range peers {
		switch {
		case p.Name != r.GetName() && p.Address != r.GetAddress():
		case p.Health == "alive":
			return "", apierror.Invalid(fmt.Sprintf("the running member %s at %s has the same name or address; give the new node its own with --name or --advertise, or try again in a few seconds if that member has just stopped",
				p.ID, p.Address))
		default:
			id = p.ID
		}
	}
	return id, nil
}
