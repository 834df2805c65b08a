package manage

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/rpc/alarms"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// maxBriefTenants is the largest number of tenants whose pools a brief status lists.
	maxBriefTenants = 100
	// maxBriefAlarms limits the alarms in a shortened status. It applies to each kind, so that licenses which expired long
	// ago cannot hide those that are about to expire.
	maxBriefAlarms = 100
)

// shorten removes the pools and the less urgent alarms from a status that covers many tenants.
func shorten(st *pb.StatusResponse) {
	tenants := map[string]bool{}
	for _, p := range st.Pools {
		tenants[p.Tenant] = true
	}
	for _, a := range st.ActiveAlarms {
		tenants[a.Tenant] = true
	}
	delete(tenants, "")
	if len(tenants) <= maxBriefTenants {
		return
	}
	st.Omitted = &pb.StatusOmitted{Tenants: uint32(len(tenants))}
	st.Pools = nil
	seen := map[string]int{}
	st.ActiveAlarms = slices.DeleteFunc(st.ActiveAlarms, func(a *pb.Alarm) bool {
		seen[a.Kind]++
		if seen[a.Kind] <= maxBriefAlarms || a.Tenant == "" {
			return false
		}
		st.Omitted.Alarms++
		switch a.Severity {
		case alarms.Critical:
			st.Omitted.Critical++
		case alarms.Warning:
			st.Omitted.Warnings++
		}
		return true
	})
}
