package auth

import (
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease/access"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Rule defines who may call a method once authentication is enabled.
type Rule struct {
	Roles []access.Role
	// DryRun replaces Roles if the request is a dry run. It lists those who may read what the call changes.
	DryRun []access.Role
	// Wide marks a call that affects the whole cluster. An access token that is scoped to a tenant may not make these
	// calls.
	Wide bool
	// Delegated marks a Wide call that a manager may make even if it is scoped to a tenant, because the handler limits
	// the call to what the manager may see and change.
	Delegated bool
	// Acts marks a call that is made on behalf of a user. If the caller's access token is scoped to a user, the request
	// may name only that user.
	Acts bool
	// Open marks a call that needs no access token.
	Open bool
	// Keeps marks a call that can only keep a session's seats. A session from before authentication was enabled may make
	// the call without an access token.
	Keeps bool
	// Releases marks a call that can only give up seats or queue entries. It needs no valid access token if it has the
	// session's secret or the borrow token, because a refusal would keep the seats from other users.
	Releases bool
	// Vendor says how the call is limited to one vendor. By default, an access token that is bound to a vendor may not
	// make the call.
	Vendor VendorScope
	// Clients opens a listing to the role client, which Roles does not include.
	Clients ClientScope
}

// These are the sets of roles that Rules uses. Admins may call every method, so they are not listed.
var (
	allRoles           = []access.Role{access.Client, access.Viewer, access.Operator, access.Manager, access.Vendor, access.Mirror, access.Scheduler}
	reportReaders      = []access.Role{access.Viewer, access.Operator, access.Manager, access.Vendor}
	previewers         = []access.Role{access.Client, access.Viewer, access.Operator, access.Manager, access.Mirror, access.Scheduler}
	stateReaders       = []access.Role{access.Viewer, access.Operator, access.Manager}
	seatUsers          = []access.Role{access.Client, access.Operator, access.Manager}
	seatAdministrators = []access.Role{access.Operator, access.Manager}
	schedulers         = []access.Role{access.Scheduler, access.Operator, access.Manager}
	queueReaders       = []access.Role{access.Scheduler, access.Viewer, access.Operator, access.Manager}
	mirrorReaders      = []access.Role{access.Mirror, access.Viewer, access.Operator, access.Manager}
	vendors            = []access.Role{access.Vendor, access.Manager}
	managers           = []access.Role{access.Manager}
	// A manager can neither touch the cluster nor say what the usage was.
	clusterReaders = []access.Role{access.Viewer, access.Operator}
	operators      = []access.Role{access.Operator}
	mirrors        = []access.Role{access.Mirror, access.Operator}
	adminsOnly     []access.Role
)

// MetricsMethod is the key in Rules for GET /metrics.
const MetricsMethod = "/metrics"

// Rules maps every API method to its rule, and a test checks that none is missing. Only admins may call a method that
// has no rule.
var Rules = map[string]Rule{
	pb.Seats_Checkout_FullMethodName:   {Roles: seatUsers, Acts: true},
	pb.Seats_Preview_FullMethodName:    {Roles: previewers, Acts: true}, // the result shows which rules apply to a name
	pb.Seats_Renew_FullMethodName:      {Roles: seatUsers, Keeps: true},
	pb.Seats_RenewBatch_FullMethodName: {Roles: seatUsers, Keeps: true},
	pb.Seats_Pipeline_FullMethodName:   {Roles: seatUsers}, // each call on the stream is authorized separately
	pb.Seats_Checkin_FullMethodName:    {Roles: seatUsers, Releases: true},
	pb.Seats_Verify_FullMethodName:     {Roles: allRoles, Vendor: VendorInHandler},

	pb.Cluster_Status_FullMethodName:             {Roles: allRoles, Vendor: VendorInHandler},
	pb.Cluster_StatusLeader_FullMethodName:       {Roles: allRoles, Vendor: NoVendorData},
	pb.Cluster_StatusPeers_FullMethodName:        {Roles: allRoles, Vendor: NoVendorData},
	pb.Cluster_Leases_FullMethodName:             {Roles: stateReaders, Clients: Holders},
	pb.Cluster_Usage_FullMethodName:              {Roles: stateReaders, Clients: OwnRecords},
	pb.Cluster_Kill_FullMethodName:               {Roles: seatAdministrators, DryRun: stateReaders},
	pb.Cluster_Requeue_FullMethodName:            {Roles: seatAdministrators, DryRun: stateReaders},
	pb.Cluster_LiftFence_FullMethodName:          {Roles: adminsOnly},
	pb.Cluster_ConfirmDate_FullMethodName:        {Roles: adminsOnly, Wide: true},
	pb.Cluster_LicenseApply_FullMethodName:       {Roles: vendors, Vendor: VendorInHandler},
	pb.Cluster_LicenseCheck_FullMethodName:       {Roles: reportReaders, Vendor: VendorInHandler},
	pb.Cluster_LicenseList_FullMethodName:        {Roles: reportReaders, Vendor: VendorInRequest},
	pb.Cluster_LicenseRemove_FullMethodName:      {Roles: vendors, Vendor: VendorInRequest},
	pb.Cluster_LicenseRemoveCheck_FullMethodName: {Roles: reportReaders, Vendor: VendorInRequest},
	pb.Cluster_TransferLeadership_FullMethodName: {Roles: operators, Wide: true},
	pb.Cluster_RemovePeer_FullMethodName:         {Roles: adminsOnly, Wide: true},

	pb.Operator_SnapshotSave_FullMethodName:    {Roles: adminsOnly, Wide: true}, // backups contain token digests and keys
	pb.Operator_SnapshotRestore_FullMethodName: {Roles: adminsOnly, Wide: true},
	pb.Operator_HistorySave_FullMethodName:     {Roles: clusterReaders, Wide: true},

	pb.Borrowing_Borrow_FullMethodName:          {Roles: seatUsers, Acts: true},
	pb.Borrowing_RenewBorrow_FullMethodName:     {Roles: seatUsers},
	pb.Borrowing_ReturnBorrow_FullMethodName:    {Roles: seatUsers, Releases: true},
	pb.Borrowing_RevokeBorrow_FullMethodName:    {Roles: seatAdministrators},
	pb.Borrowing_BorrowKeys_FullMethodName:      {Roles: allRoles, Vendor: NoVendorData}, // returns only public keys
	pb.Borrowing_RotateBorrowKey_FullMethodName: {Roles: adminsOnly, Wide: true},

	pb.Policies_PolicyGet_FullMethodName:   {Roles: stateReaders},
	pb.Policies_PolicyApply_FullMethodName: {Roles: seatAdministrators},
	pb.Policies_PolicyCheck_FullMethodName: {Roles: stateReaders},

	pb.Mirrors_MirrorList_FullMethodName:   {Roles: mirrorReaders},
	pb.Mirrors_MirrorClaim_FullMethodName:  {Roles: mirrors},
	pb.Mirrors_MirrorPools_FullMethodName:  {Roles: mirrors},
	pb.Mirrors_MirrorUpdate_FullMethodName: {Roles: mirrors},
	pb.Mirrors_MirrorRemove_FullMethodName: {Roles: mirrors},

	pb.History_Denials_FullMethodName:     {Roles: stateReaders, Clients: OwnRecords},
	pb.History_Changes_FullMethodName:     {Roles: managers}, // like the list of access tokens
	pb.History_UsageSums_FullMethodName:   {Roles: reportReaders, Vendor: VendorInRequest},
	pb.History_Concurrency_FullMethodName: {Roles: reportReaders, Vendor: VendorInRequest},
	pb.History_Heatmap_FullMethodName:     {Roles: reportReaders, Vendor: VendorInRequest},
	pb.History_Plan_FullMethodName:        {Roles: stateReaders},
	pb.History_Renewal_FullMethodName:     {Roles: stateReaders}, // a vendor must not see prices or recommendations

	pb.DebugLogs_DebugLogState_FullMethodName:  {Roles: mirrors},
	pb.DebugLogs_DebugLogAppend_FullMethodName: {Roles: mirrors},
	pb.DebugLogs_DebugLogSync_FullMethodName:   {Roles: mirrors},
	pb.DebugLogs_DebugLogList_FullMethodName:   {Roles: mirrorReaders},
	pb.DebugLogs_DebugLogRemove_FullMethodName: {Roles: operators},

	pb.Trust_TrustedKeyList_FullMethodName:        {Roles: clusterReaders, Wide: true}, // the keys name the vendors of all tenants
	pb.Trust_TrustedKeyAdd_FullMethodName:         {Roles: adminsOnly, DryRun: clusterReaders, Wide: true},
	pb.Trust_TrustedKeyRemove_FullMethodName:      {Roles: adminsOnly, Wide: true},
	pb.Trust_TrustedKeyRemoveCheck_FullMethodName: {Roles: clusterReaders, Wide: true},

	pb.Prices_PriceList_FullMethodName:          {Roles: stateReaders},
	pb.Prices_PriceSet_FullMethodName:           {Roles: seatAdministrators},
	pb.Prices_PriceCheck_FullMethodName:         {Roles: stateReaders},
	pb.Prices_PriceEnd_FullMethodName:           {Roles: seatAdministrators, DryRun: stateReaders},
	pb.Prices_ProductEnd_FullMethodName:         {Roles: seatAdministrators, DryRun: stateReaders},
	pb.Prices_ProductList_FullMethodName:        {Roles: stateReaders},
	pb.Prices_ProductSet_FullMethodName:         {Roles: seatAdministrators, DryRun: stateReaders},
	pb.Prices_ProductRemove_FullMethodName:      {Roles: seatAdministrators},
	pb.Prices_ProductRemoveCheck_FullMethodName: {Roles: stateReaders},

	pb.SignIn_SignInOptions_FullMethodName: {Open: true},
	pb.SignIn_SignInStart_FullMethodName:   {Open: true},
	pb.SignIn_SignInFinish_FullMethodName:  {Open: true},
	pb.SignIn_SignOut_FullMethodName:       {Roles: allRoles, Vendor: NoVendorData},

	pb.Queue_QueueList_FullMethodName:     {Roles: queueReaders, Clients: Holders},
	pb.Queue_QueueLeave_FullMethodName:    {Roles: seatUsers, Releases: true},
	pb.Queue_QueueCancel_FullMethodName:   {Roles: seatAdministrators},
	pb.Queue_BookingCreate_FullMethodName: {Roles: schedulers},
	pb.Queue_BookingHold_FullMethodName:   {Roles: schedulers},
	pb.Queue_BookingList_FullMethodName:   {Roles: queueReaders},
	pb.Queue_BookingFree_FullMethodName:   {Roles: queueReaders},
	pb.Queue_BookingCancel_FullMethodName: {Roles: schedulers},

	pb.Access_AclBootstrap_FullMethodName:     {Open: true}, // refused once an access token exists
	pb.Access_TokenCreate_FullMethodName:      {Roles: managers, Wide: true, Delegated: true},
	pb.Access_TokenList_FullMethodName:        {Roles: managers, Wide: true, Delegated: true},
	pb.Access_TokenRevoke_FullMethodName:      {Roles: managers, Wide: true, Delegated: true},
	pb.Access_TokenRevokeCheck_FullMethodName: {Roles: managers, Wide: true, Delegated: true},
	pb.Access_WhoAmI_FullMethodName:           {Roles: allRoles, Vendor: NoVendorData},

	pb.Diagnosis_Examine_FullMethodName:           {Roles: operators, Wide: true},
	pb.Diagnosis_Clock_FullMethodName:             {Roles: clusterReaders, Wide: true},
	pb.Diagnosis_Monitor_FullMethodName:           {Roles: operators, Wide: true}, // the log names users and hosts of all tenants
	pb.Diagnosis_Collect_FullMethodName:           {Roles: operators, Wide: true}, // also covers GET /debug/pprof/
	pb.Membership_AutopilotState_FullMethodName:   {Roles: clusterReaders, Wide: true},
	pb.Membership_AddPeer_FullMethodName:          {Roles: adminsOnly, Wide: true},
	pb.Membership_ReplacePeer_FullMethodName:      {Roles: adminsOnly, Wide: true},
	pb.Membership_RetirePeer_FullMethodName:       {Roles: adminsOnly, Wide: true},
	pb.Membership_AdmitPeer_FullMethodName:        {Roles: adminsOnly, Wide: true},
	pb.Membership_GossipKeys_FullMethodName:       {Roles: adminsOnly, Wide: true},
	pb.Membership_ConnectionTarget_FullMethodName: {Roles: stateReaders},
	pb.Membership_Join_FullMethodName:             {Roles: []access.Role{access.Join}, Wide: true},

	pb.Tenants_TenantList_FullMethodName: {Roles: reportReaders}, // a token scoped to a tenant sees only that tenant

	pb.Notes_NoteList_FullMethodName: {Roles: stateReaders},
	pb.Notes_NoteSet_FullMethodName:  {Roles: seatAdministrators},

	MetricsMethod: {Roles: []access.Role{access.Metrics, access.Viewer, access.Operator}, Wide: true},
}

// Allows reports whether a role may make the call.
func (r Rule) Allows(role access.Role) bool {
	return role == access.Admin || slices.Contains(r.Roles, role)
}

// needs says who may make the call, for example "the role operator or admin".
func (r Rule) needs() string {
	var names []string
	for _, role := range r.Roles {
		names = append(names, role.String())
	}
	text := "the role admin"
	if len(names) > 0 {
		text = "the role " + strings.Join(names, ", ") + " or admin"
	}
	if r.Clients != 0 {
		text += ", or a client's access token that is scoped to one user"
	}
	return text
}
