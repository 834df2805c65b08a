package doctor

import (
	"fmt"
	"strings"
	"testing"
	"time"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestDoctorNamesTheThirdPartyLicenseServerWhoseSeatsExpireSoon(t *testing.T) {
	d := &Doctor{Now: func() time.Time { return time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC) }}
	p := &pb.PoolStatus{Feature: "cad", Total: 2, Reserved: 2, Free: new(int32(0)), Ends: []*pb.PoolEnd{{Seats: 2, At: "2026-03-03T00:00:00Z"}},
		External: &pb.ExternalPool{Server: "27000@lic1", HighestVersion: "8.0", Stale: true}}
	d.checkPool(p)
	d.checkExpiry(p)
	got := fmt.Sprint(d.Findings.List)
	if !strings.Contains(got, "2 of 2 seats of cad 8.0 on 27000@lic1 expires") || !strings.Contains(got, "install it on 27000@lic1") || strings.Contains(got, "no seats available") {
		t.Error(got)
	}
}
