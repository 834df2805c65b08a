package seatrequest

import (
	"testing"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestThirdPartyPoolHasNoFreeSeatsForAVersionThatIsTooNew(t *testing.T) {
	for _, c := range []struct {
		highest, asked string
		want           int64
	}{{"", "2026.0", 3}, {"8.0", "8.0", 3}, {"8.0", "9.0", 0}} {
		pools := []*pb.PoolStatus{{Feature: "cad", Free: new(int32(3)), External: &pb.ExternalPool{HighestVersion: c.highest}}}
		if got, err := FreeSeats(pools, &pb.Item{Feature: "cad", Version: c.asked}); got != c.want || (err == nil) != (c.want > 0) {
			t.Errorf("%+v: %d, %v", c, got, err)
		}
	}
}
