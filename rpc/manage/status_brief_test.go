package manage

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/rpc/alarms"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestBriefStatusKeepsTheMostUrgentAlarmsOfEachKindAndCountsTheRest(t *testing.T) {
	expired := func(tenants int) *pb.StatusResponse {
		st := &pb.StatusResponse{}
		for i := range tenants {
			name := fmt.Sprint("t", i)
			st.Pools = append(st.Pools, &pb.PoolStatus{Tenant: name}, &pb.PoolStatus{Tenant: name})
			st.ActiveAlarms = append(st.ActiveAlarms, &pb.Alarm{Kind: alarms.LicenseExpired, Severity: alarms.Critical, Tenant: name})
		}
		st.ActiveAlarms = append(st.ActiveAlarms,
			&pb.Alarm{Kind: alarms.NodeLost, Severity: alarms.Warning},
			&pb.Alarm{Kind: alarms.LicenseEnds, Severity: alarms.Warning, Tenant: "t0"})
		return st
	}
	small := expired(100)
	shorten(small)
	if !proto.Equal(small, expired(100)) {
		t.Errorf("the status of 100 tenants was shortened: %v", small.Omitted)
	}
	large := expired(130)
	shorten(large)
	want := &pb.StatusResponse{ActiveAlarms: small.ActiveAlarms, Omitted: &pb.StatusOmitted{Tenants: 130, Alarms: 30, Critical: 30}}
	if !proto.Equal(large, want) {
		t.Errorf("the status of 130 tenants has %d pools and %d alarms, and omits %v", len(large.Pools), len(large.ActiveAlarms), large.Omitted)
	}
}
