package policies

import (
	"context"
	"testing"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

type clusterAtVersion struct {
	pb.ClusterClient
	version uint32
}

func (c clusterAtVersion) Status(context.Context, *pb.StatusRequest, ...grpc.CallOption) (*pb.StatusResponse, error) {
	return &pb.StatusResponse{LogVersion: c.version}, nil
}

func TestPolicyIsRejectedIfTheClusterIsTooOldForItsFields(t *testing.T) {
	for _, c := range []struct {
		version uint32
		rule    lease.Rule
		refused bool
	}{{3, lease.Rule{}, false}, {3, lease.Rule{Vendor: "acme"}, true}, {3, lease.Rule{Per: lease.SubjectUser}, true}, {4, lease.Rule{Vendor: "acme"}, false}} {
		if err := refuseTooNew(t.Context(), clusterAtVersion{version: c.version}, "", lease.Policy{Rules: []lease.Rule{c.rule}}); (err != nil) != c.refused {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
