package wire

import pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"

// PriorityALPN is a protocol name that a client adds to its TLS ClientHello if it holds seats or acts for an operator.
// A busy node serves such handshakes first. It never selects this protocol.
const PriorityALPN = "seatkeeper-priority"

// Repeatable reports whether a request is idempotent, so that it may be sent again if its outcome is unknown.
func Repeatable(request any) bool {
	switch r := request.(type) {
	case *pb.CheckoutRequest:
		return r.Seq != 0 && r.SessionId != ""
	case *pb.BorrowRequest:
		return r.Seq != 0 && r.SessionId != ""
	case *pb.RotateBorrowKeyRequest:
		return false
	case *pb.LicenseApplyRequest, *pb.LicenseRemoveRequest, *pb.TransferLeadershipRequest, *pb.RemovePeerRequest,
		*pb.QueueCancelRequest, *pb.LiftFenceRequest:
		return false
	case interface{ GetTokenDigest() []byte }: // creating an access token is idempotent only if the client generated it
		return len(r.GetTokenDigest()) > 0
	}
	return true
}
