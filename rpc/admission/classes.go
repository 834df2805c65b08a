package admission

import pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"

// Class is the priority that an API method has when the node is under load. Higher classes are served first.
type Class uint8

const (
	// Reading is the class of read requests that examine many leases, such as previews and listings.
	Reading Class = iota
	// Asking is the class of requests for new seats, such as checkouts and bookings.
	Asking
	// Keeping is the class of renewals, check-ins and operator actions. These requests have the highest priority. A
	// refused heartbeat can make a client lose its lease, and a refused check-in leaves a seat in use.
	Keeping
	classes
)

var classNames = [classes]string{"read", "ask", "keep"}

// String returns the name of the class in metrics and traces.
func (c Class) String() string { return classNames[c] }

// slotGroup returns the index of the concurrency limit that applies to this class of requests. Checkouts and reads
// share one limit. Renewals have a separate limit, so that slow checkouts cannot delay heartbeats.
func (c Class) slotGroup() int {
	if c == Keeping {
		return 1
	}
	return 0
}

// MethodClasses maps every API method to its class. TestEveryMethodHasARule fails if a method is missing.
var MethodClasses = map[string]Class{
	pb.Seats_Checkout_FullMethodName:      Asking,
	pb.Borrowing_Borrow_FullMethodName:    Asking,
	pb.Seats_Preview_FullMethodName:       Reading,
	pb.Cluster_Leases_FullMethodName:      Reading,
	pb.Cluster_Usage_FullMethodName:       Reading,
	pb.Cluster_LicenseList_FullMethodName: Reading,
	pb.History_Denials_FullMethodName:     Reading,
	pb.History_UsageSums_FullMethodName:   Reading,
	pb.History_Concurrency_FullMethodName: Reading,
	pb.Queue_QueueList_FullMethodName:     Reading,
	pb.Queue_BookingList_FullMethodName:   Reading,
	pb.Queue_BookingFree_FullMethodName:   Reading,
	pb.Queue_BookingCreate_FullMethodName: Asking,
	pb.Queue_BookingHold_FullMethodName:   Asking,
	pb.Tenants_TenantList_FullMethodName:  Reading,

	pb.History_Heatmap_FullMethodName:          Reading,
	pb.History_Plan_FullMethodName:             Reading,
	pb.History_Renewal_FullMethodName:          Reading,
	pb.Prices_PriceList_FullMethodName:         Reading,
	pb.DebugLogs_DebugLogState_FullMethodName:  Reading,
	pb.DebugLogs_DebugLogAppend_FullMethodName: Asking,
	pb.DebugLogs_DebugLogSync_FullMethodName:   Reading,
	pb.Prices_PriceSet_FullMethodName:          Asking,
	pb.SignIn_SignInOptions_FullMethodName:     Reading,
	pb.SignIn_SignInStart_FullMethodName:       Reading,
	pb.SignIn_SignInFinish_FullMethodName:      Reading,
	pb.SignIn_SignOut_FullMethodName:           Keeping,
	pb.Notes_NoteList_FullMethodName:           Reading,
	pb.Notes_NoteSet_FullMethodName:            Asking,

	pb.Trust_TrustedKeyList_FullMethodName:   Reading,
	pb.Trust_TrustedKeyAdd_FullMethodName:    Keeping,
	pb.Trust_TrustedKeyRemove_FullMethodName: Keeping,

	pb.Seats_Renew_FullMethodName:                Keeping,
	pb.Seats_RenewBatch_FullMethodName:           Keeping,
	pb.Seats_Pipeline_FullMethodName:             Keeping,
	pb.Seats_Checkin_FullMethodName:              Keeping,
	pb.Seats_Verify_FullMethodName:               Keeping,
	pb.Cluster_Status_FullMethodName:             Keeping,
	pb.Cluster_StatusLeader_FullMethodName:       Keeping,
	pb.Cluster_StatusPeers_FullMethodName:        Keeping,
	pb.Cluster_Kill_FullMethodName:               Keeping,
	pb.Cluster_LiftFence_FullMethodName:          Keeping,
	pb.Cluster_LicenseApply_FullMethodName:       Keeping,
	pb.Cluster_LicenseCheck_FullMethodName:       Reading,
	pb.Cluster_LicenseRemove_FullMethodName:      Keeping,
	pb.Cluster_TransferLeadership_FullMethodName: Keeping,
	pb.Cluster_RemovePeer_FullMethodName:         Keeping,
	pb.Operator_SnapshotSave_FullMethodName:      Keeping,
	pb.Operator_SnapshotRestore_FullMethodName:   Keeping,
	pb.Operator_HistorySave_FullMethodName:       Reading,
	pb.Borrowing_RenewBorrow_FullMethodName:      Keeping,
	pb.Borrowing_ReturnBorrow_FullMethodName:     Keeping,
	pb.Borrowing_RevokeBorrow_FullMethodName:     Keeping,
	pb.Borrowing_BorrowKeys_FullMethodName:       Keeping,
	pb.Borrowing_RotateBorrowKey_FullMethodName:  Keeping,
	pb.Policies_PolicyGet_FullMethodName:         Keeping,
	pb.Policies_PolicyApply_FullMethodName:       Keeping,
	pb.Policies_PolicyReserve_FullMethodName:     Keeping,
	// A mirror that cannot report closes its pools.
	pb.Mirrors_MirrorList_FullMethodName:        Keeping,
	pb.Mirrors_MirrorClaim_FullMethodName:       Keeping,
	pb.Mirrors_MirrorPools_FullMethodName:       Keeping,
	pb.Mirrors_MirrorUpdate_FullMethodName:      Keeping,
	pb.Mirrors_MirrorRemove_FullMethodName:      Keeping,
	pb.Policies_PolicyCheck_FullMethodName:      Keeping,
	pb.Queue_QueueLeave_FullMethodName:          Keeping,
	pb.Queue_QueueCancel_FullMethodName:         Keeping,
	pb.Queue_BookingCancel_FullMethodName:       Keeping,
	pb.Access_AclBootstrap_FullMethodName:       Keeping,
	pb.Access_TokenCreate_FullMethodName:        Keeping,
	pb.Access_TokenList_FullMethodName:          Keeping,
	pb.Access_TokenRevoke_FullMethodName:        Keeping,
	pb.Access_WhoAmI_FullMethodName:             Keeping,
	pb.Diagnosis_Examine_FullMethodName:         Keeping,
	pb.Diagnosis_Clock_FullMethodName:           Keeping,
	pb.Diagnosis_Monitor_FullMethodName:         Keeping,
	pb.Diagnosis_Collect_FullMethodName:         Keeping,
	pb.Membership_AutopilotState_FullMethodName: Keeping,
	pb.Membership_AddPeer_FullMethodName:        Keeping,
	pb.Membership_ReplacePeer_FullMethodName:    Keeping,
	pb.Membership_GossipKeys_FullMethodName:     Keeping,
	pb.Membership_Join_FullMethodName:           Keeping,
}
