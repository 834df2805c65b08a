package wire

import (
	"time"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// ReportTimeout limits one report, including its wait for other reports to finish. It leaves room for a slow node to read
// a year of a large site's individual records.
const ReportTimeout = 15 * time.Minute

// IsReport reports whether a method reads the usage history, and may therefore take up to ReportTimeout.
func IsReport(method string) bool {
	switch method {
	case pb.Cluster_Usage_FullMethodName, pb.History_Denials_FullMethodName, pb.History_UsageSums_FullMethodName,
		pb.History_Concurrency_FullMethodName, pb.History_Heatmap_FullMethodName, pb.History_Renewal_FullMethodName:
		return true
	}
	return false
}

// IsRead reports whether a method changes nothing. A failed read has certainly had no effect, so its outcome is never
// unknown.
func IsRead(method string) bool {
	switch method {
	case pb.Mirrors_MirrorList_FullMethodName, pb.Mirrors_MirrorPools_FullMethodName, pb.History_Plan_FullMethodName, pb.Prices_PriceList_FullMethodName, pb.Notes_NoteList_FullMethodName,
		pb.DebugLogs_DebugLogState_FullMethodName, pb.DebugLogs_DebugLogSync_FullMethodName, pb.Trust_TrustedKeyList_FullMethodName,
		pb.Seats_Preview_FullMethodName, pb.Cluster_Leases_FullMethodName, pb.Cluster_LicenseList_FullMethodName,
		pb.Cluster_LicenseCheck_FullMethodName, pb.Cluster_Status_FullMethodName, pb.Cluster_StatusLeader_FullMethodName,
		pb.Cluster_StatusPeers_FullMethodName, pb.Queue_QueueList_FullMethodName, pb.Queue_BookingList_FullMethodName, pb.Queue_BookingFree_FullMethodName,
		pb.Tenants_TenantList_FullMethodName, pb.Policies_PolicyGet_FullMethodName, pb.Policies_PolicyCheck_FullMethodName,
		pb.Access_TokenList_FullMethodName, pb.Access_WhoAmI_FullMethodName, pb.Membership_AutopilotState_FullMethodName:
		return true
	}
	return IsReport(method)
}
