package manage

import (
	"context"

	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// ConnectionTarget implements pb.MembershipServer. Only the leader responds, because a node that is cut off or retired may
// have outdated members and CAs.
func (h *membershipService) ConnectionTarget(ctx context.Context, _ *pb.ConnectionTargetRequest) (*pb.ConnectionTargetResponse, error) {
	cfg := &h.s.cfg
	if _, err := cfg.Node.Read(ctx, func(*lease.Ledger) {}); err != nil {
		return nil, err
	}
	target := &pb.ConnectionTargetResponse{PeerName: cfg.PeerName}
	for _, p := range cfg.Node.Peers() {
		if p.APIAddress != "" {
			target.Addresses = append(target.Addresses, p.APIAddress)
		}
	}
	if cfg.Certificates != nil {
		for _, ca := range cfg.Certificates()["ca"] {
			fingerprint := connection.FingerprintOf(ca)
			target.CaSha256 = append(target.CaSha256, fingerprint[:])
		}
	}
	return target, nil
}
