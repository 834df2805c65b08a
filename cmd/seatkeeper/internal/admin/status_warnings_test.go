package admin

import (
	"strings"
	"testing"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestStatusWarnsOfSeatsThatExpireSoon(t *testing.T) {
	ends := []*pb.PoolEnd{{Seats: 1, At: "2026-02-01T00:00:00Z"}, {Seats: 2, At: "2026-03-14T00:00:00Z"}, {Seats: 3, At: "2026-05-01T00:00:00Z"}}
	got := statusWarnings(&pb.StatusResponse{Calendar: "2026-03-01T00:00:00Z", Pools: []*pb.PoolStatus{{Feature: "cad", Ends: ends}}})
	if len(got) != 1 || !strings.Contains(got[0], "2 seats of cad") || !strings.Contains(got[0], "in 13 days") {
		t.Errorf("got %q", got)
	}
}
