package dev

import (
	"context"
	"testing"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// losingLeader installs a licence and loses its first answers.
type losingLeader struct {
	pb.ClusterClient
	losses    int
	installed bool
}

func (l *losingLeader) LicenseApply(_ context.Context, r *pb.LicenseApplyRequest, _ ...grpc.CallOption) (*pb.LicenseApplyResponse, error) {
	if l.installed && !r.Replace {
		return nil, &client.Error{Reason: lease.Invalid, Final: true}
	}
	l.installed = true
	if l.losses--; l.losses >= 0 {
		return nil, &client.Error{Reason: client.UnknownOutcome}
	}
	return &pb.LicenseApplyResponse{}, nil
}

func TestTheSampleLicenceOutlivesAChangeOfLeader(t *testing.T) {
	if err := applyOwnLicence(t.Context(), &losingLeader{losses: 2}, nil); err != nil {
		t.Error(err)
	}
	if applyOwnLicence(t.Context(), &losingLeader{losses: applyTries}, nil) == nil {
		t.Error("no try was answered, and there is no error")
	}
}
