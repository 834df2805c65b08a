package auth

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/lease/access"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Rule says who may make a call, once a cluster has tokens.
type Rule struct {
	Roles []access.Role
	// Wide calls are about the whole cluster: a token of one tenant may not make them.
	Wide bool
	// Acts calls are made in the name of a user: a token of one user may name that one only.
	Acts bool
	// Open calls need no token.
	Open bool
}

// The roles come down to a few sets. An admin may do everything.
var (
	everybody  = []access.Role{access.Client, access.Viewer, access.Operator, access.Vendor}
	lookers    = []access.Role{access.Viewer, access.Operator, access.Vendor}
	watchers   = []access.Role{access.Viewer, access.Operator}
	holders    = []access.Role{access.Client, access.Operator}
	operators  = []access.Role{access.Operator}
	licensers  = []access.Role{access.Vendor}
	adminsOnly []access.Role
)

// MetricsMethod stands for GET /metrics among the methods.
const MetricsMethod = "/metrics"

// Rules has every method of the API; a test sees to it. What is missing is an admin's.
var Rules = map[string]Rule{
	pb.Seats_Checkout_FullMethodName:   {Roles: holders, Acts: true},
	pb.Seats_Preview_FullMethodName:    {Roles: everybody, Acts: true},
	pb.Seats_Renew_FullMethodName:      {Roles: holders},
	pb.Seats_RenewBatch_FullMethodName: {Roles: holders},
	pb.Seats_Pipeline_FullMethodName:   {Roles: holders}, // each call in it is judged by itself
	pb.Seats_Checkin_FullMethodName:    {Roles: holders},
	pb.Seats_Verify_FullMethodName:     {Roles: everybody},

	pb.Cluster_Status_FullMethodName:             {Roles: everybody},
	pb.Cluster_StatusLeader_FullMethodName:       {Roles: everybody},
	pb.Cluster_StatusPeers_FullMethodName:        {Roles: everybody},
	pb.Cluster_Leases_FullMethodName:             {Roles: watchers},
	pb.Cluster_Usage_FullMethodName:              {Roles: lookers},
	pb.Cluster_Kill_FullMethodName:               {Roles: operators},
	pb.Cluster_LiftFence_FullMethodName:          {Roles: adminsOnly},
	pb.Cluster_LicenseApply_FullMethodName:       {Roles: licensers},
	pb.Cluster_LicenseCheck_FullMethodName:       {Roles: licensers},
	pb.Cluster_LicenseList_FullMethodName:        {Roles: lookers},
	pb.Cluster_LicenseRemove_FullMethodName:      {Roles: licensers},
	pb.Cluster_TransferLeadership_FullMethodName: {Roles: operators, Wide: true},
	pb.Cluster_RemovePeer_FullMethodName:         {Roles: adminsOnly, Wide: true},

	pb.Operator_SnapshotSave_FullMethodName:    {Roles: adminsOnly, Wide: true}, // digests and keys are in it
	pb.Operator_SnapshotRestore_FullMethodName: {Roles: adminsOnly, Wide: true},

	pb.Borrowing_Borrow_FullMethodName:          {Roles: holders, Acts: true},
	pb.Borrowing_RenewBorrow_FullMethodName:     {Roles: holders},
	pb.Borrowing_ReturnBorrow_FullMethodName:    {Roles: holders},
	pb.Borrowing_RevokeBorrow_FullMethodName:    {Roles: operators},
	pb.Borrowing_BorrowKeys_FullMethodName:      {Roles: everybody}, // public keys
	pb.Borrowing_RotateBorrowKey_FullMethodName: {Roles: adminsOnly, Wide: true},

	pb.Policies_PolicyGet_FullMethodName:   {Roles: watchers},
	pb.Policies_PolicyApply_FullMethodName: {Roles: operators},
	pb.Policies_PolicyCheck_FullMethodName: {Roles: watchers},

	pb.Policies_PolicyReserve_FullMethodName: {Roles: operators}, // of a mirror

	pb.History_Denials_FullMethodName:     {Roles: lookers},
	pb.History_UsageSums_FullMethodName:   {Roles: lookers},
	pb.History_Concurrency_FullMethodName: {Roles: lookers},
	pb.History_Heatmap_FullMethodName:     {Roles: lookers},
	pb.History_Plan_FullMethodName:        {Roles: watchers},

	pb.SignIn_SignInOptions_FullMethodName: {Open: true},
	pb.SignIn_SignInStart_FullMethodName:   {Open: true},
	pb.SignIn_SignInFinish_FullMethodName:  {Open: true},
	pb.SignIn_SignOut_FullMethodName:       {Roles: everybody},

	pb.Queue_QueueList_FullMethodName:     {Roles: watchers},
	pb.Queue_QueueLeave_FullMethodName:    {Roles: holders},
	pb.Queue_QueueCancel_FullMethodName:   {Roles: operators},
	pb.Queue_BookingCreate_FullMethodName: {Roles: operators}, // of a job scheduler
	pb.Queue_BookingHold_FullMethodName:   {Roles: operators},
	pb.Queue_BookingList_FullMethodName:   {Roles: watchers},
	pb.Queue_BookingCancel_FullMethodName: {Roles: operators},

	pb.Access_AclBootstrap_FullMethodName: {Open: true}, // refused once there is a token
	pb.Access_TokenCreate_FullMethodName:  {Roles: adminsOnly, Wide: true},
	pb.Access_TokenList_FullMethodName:    {Roles: adminsOnly, Wide: true},
	pb.Access_TokenRevoke_FullMethodName:  {Roles: adminsOnly, Wide: true},
	pb.Access_WhoAmI_FullMethodName:       {Roles: everybody},

	pb.Diagnosis_Examine_FullMethodName:         {Roles: operators, Wide: true},
	pb.Diagnosis_Clock_FullMethodName:           {Roles: watchers, Wide: true},
	pb.Diagnosis_Monitor_FullMethodName:         {Roles: operators, Wide: true}, // users and hosts of all tenants are in it
	pb.Diagnosis_Collect_FullMethodName:         {Roles: operators, Wide: true}, // also GET /debug/pprof/
	pb.Membership_AutopilotState_FullMethodName: {Roles: watchers, Wide: true},
	pb.Membership_AddPeer_FullMethodName:        {Roles: adminsOnly, Wide: true},
	pb.Membership_ReplacePeer_FullMethodName:    {Roles: adminsOnly, Wide: true},
	pb.Membership_GossipKeys_FullMethodName:     {Roles: adminsOnly, Wide: true},

	pb.Tenants_TenantList_FullMethodName: {Roles: lookers}, // a token of one tenant sees that one

	pb.Notes_NoteList_FullMethodName: {Roles: watchers},
	pb.Notes_NoteSet_FullMethodName:  {Roles: operators},

	MetricsMethod: {Roles: watchers, Wide: true},
}

// Allows reports whether a role may make the call.
func (r Rule) Allows(role access.Role) bool {
	return role == access.Admin || slices.Contains(r.Roles, role)
}
