package wire

import (
	"time"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Method describes how nodes and the Go SDK treat an API method. The roles that may call a method are in auth.Rules,
// which the SDK does not import.
type Method struct {
	// Class is the method's priority in admission control.
	Class Class
	// Slotless marks a method that all programs may call at once, and that waits at most for its commit. Such a call
	// normally needs no concurrency slot, so that the commit time does not limit the number of programs.
	Slotless bool
	// Report marks a method that reads the usage history, and may therefore take up to ReportTimeout.
	Report bool
	// RequestsSeats marks a method that asks for new seats, as a program does when it starts. The SDK does not ask a
	// busy node to accept the connection for such a call first.
	RequestsSeats bool
	// AnyCluster marks a method that the SDK may try on one cluster after another, because it operates on seats. An
	// administrative request that one cluster denied must never be sent to another.
	AnyCluster bool
	// Dashboard is the name under which the dashboard asks whether its user may call the method. It is the method's
	// HTTP route without parameters. It is empty if the dashboard does not ask.
	Dashboard string

	safety func(request any) Safety
}

// Methods describes every API method, by its full gRPC name. A name without a row yields the zero Method, which has the
// lowest priority and is never repeated. TestEveryAPIMethodDeclaresItsRetryRuleAndAllowedRoles fails if a row is missing.
var Methods = map[string]Method{
	pb.Seats_Checkout_FullMethodName:   {Class: Asking, safety: ifSequenced, RequestsSeats: true, AnyCluster: true},
	pb.Seats_Renew_FullMethodName:      {Class: Keeping, Slotless: true, safety: idempotent, AnyCluster: true},
	pb.Seats_RenewBatch_FullMethodName: {Class: Keeping, Slotless: true, safety: idempotent},
	pb.Seats_Pipeline_FullMethodName:   {Class: Keeping, safety: once}, // each call on the stream has the row of its own method
	pb.Seats_Checkin_FullMethodName:    {Class: Keeping, Slotless: true, safety: checkinSafety, AnyCluster: true},
	pb.Seats_Preview_FullMethodName:    {Class: Reading, safety: readOnly, RequestsSeats: true, Dashboard: "POST /v1/preview"},
	pb.Seats_Verify_FullMethodName:     {Class: Keeping, safety: readOnly, AnyCluster: true},

	pb.Borrowing_Borrow_FullMethodName:          {Class: Asking, safety: ifSequenced, RequestsSeats: true, AnyCluster: true},
	pb.Borrowing_RenewBorrow_FullMethodName:     {Class: Keeping, safety: idempotent, AnyCluster: true},
	pb.Borrowing_ReturnBorrow_FullMethodName:    {Class: Keeping, Slotless: true, safety: idempotent, AnyCluster: true},
	pb.Borrowing_RevokeBorrow_FullMethodName:    {Class: Keeping, safety: revokeBorrowSafety, Dashboard: "POST /v1/borrow/revoke"},
	pb.Borrowing_BorrowKeys_FullMethodName:      {Class: Keeping, safety: readOnly},
	pb.Borrowing_RotateBorrowKey_FullMethodName: {Class: Keeping, safety: once},

	pb.Queue_QueueList_FullMethodName:     {Class: Reading, safety: readOnly, Dashboard: "GET /v1/queue"},
	pb.Queue_QueueLeave_FullMethodName:    {Class: Keeping, Slotless: true, safety: idempotent},
	pb.Queue_QueueCancel_FullMethodName:   {Class: Keeping, safety: once, Dashboard: "POST /v1/queue/cancel"}, // handles are reused
	pb.Queue_BookingCreate_FullMethodName: {Class: Asking, safety: idempotent},
	pb.Queue_BookingHold_FullMethodName:   {Class: Asking, safety: idempotent, RequestsSeats: true},
	pb.Queue_BookingList_FullMethodName:   {Class: Reading, safety: readOnly, Dashboard: "GET /v1/bookings"},
	pb.Queue_BookingFree_FullMethodName:   {Class: Reading, safety: readOnly},
	pb.Queue_BookingCancel_FullMethodName: {Class: Keeping, safety: idempotent, Dashboard: "DELETE /v1/bookings"},

	pb.Cluster_Status_FullMethodName:             {Class: Keeping, safety: readOnly},
	pb.Cluster_StatusLeader_FullMethodName:       {Class: Keeping, safety: readOnly},
	pb.Cluster_StatusPeers_FullMethodName:        {Class: Keeping, Slotless: true, safety: readOnly},
	pb.Cluster_Leases_FullMethodName:             {Class: Reading, safety: readOnly, Dashboard: "GET /v1/leases"},
	pb.Cluster_Usage_FullMethodName:              {Class: Reading, safety: readOnly, Report: true, Dashboard: "GET /v1/usage"},
	pb.Cluster_Kill_FullMethodName:               {Class: Keeping, safety: killSafety, Dashboard: "POST /v1/kill"},
	pb.Cluster_Requeue_FullMethodName:            {Class: Keeping, safety: killSafety, Dashboard: "POST /v1/requeue"},
	pb.Cluster_LiftFence_FullMethodName:          {Class: Keeping, safety: once},
	pb.Cluster_ConfirmDate_FullMethodName:        {Class: Keeping, safety: idempotent},
	pb.Cluster_LicenseApply_FullMethodName:       {Class: Keeping, safety: refusedIfRepeated, Dashboard: "POST /v1/licenses"},
	pb.Cluster_LicenseCheck_FullMethodName:       {Class: Reading, safety: readOnly},
	pb.Cluster_LicenseList_FullMethodName:        {Class: Reading, safety: readOnly, Dashboard: "GET /v1/licenses"},
	pb.Cluster_LicenseRemove_FullMethodName:      {Class: Keeping, safety: once, Dashboard: "POST /v1/licenses/remove"},
	pb.Cluster_LicenseRemoveCheck_FullMethodName: {Class: Reading, safety: readOnly},
	pb.Cluster_TransferLeadership_FullMethodName: {Class: Keeping, safety: once},
	pb.Cluster_RemovePeer_FullMethodName:         {Class: Keeping, safety: once},

	pb.History_Denials_FullMethodName:     {Class: Reading, safety: readOnly, Report: true, Dashboard: "GET /v1/denials"},
	pb.History_Changes_FullMethodName:     {Class: Reading, safety: readOnly, Report: true, Dashboard: "GET /v1/changes"},
	pb.History_UsageSums_FullMethodName:   {Class: Reading, safety: readOnly, Report: true, Dashboard: "GET /v1/usage/sums"},
	pb.History_Concurrency_FullMethodName: {Class: Reading, safety: readOnly, Report: true, Dashboard: "GET /v1/usage/concurrency"},
	pb.History_Heatmap_FullMethodName:     {Class: Reading, safety: readOnly, Report: true, Dashboard: "GET /v1/usage/heatmap"},
	pb.History_Renewal_FullMethodName:     {Class: Reading, safety: readOnly, Report: true, Dashboard: "GET /v1/usage/renewal"},
	pb.History_Plan_FullMethodName:        {Class: Reading, safety: readOnly, Dashboard: "POST /v1/plan"}, // not a report, because the caller polls for the result

	pb.Policies_PolicyGet_FullMethodName:   {Class: Keeping, safety: readOnly, Dashboard: "GET /v1/policy"},
	pb.Policies_PolicyApply_FullMethodName: {Class: Keeping, safety: policyApplySafety, Dashboard: "POST /v1/policy"},
	pb.Policies_PolicyCheck_FullMethodName: {Class: Keeping, safety: readOnly},

	// Mirrors have the highest priority, because a mirror that cannot report closes its pools.
	pb.Mirrors_MirrorList_FullMethodName:   {Class: Keeping, safety: readOnly, Dashboard: "GET /v1/mirrors"},
	pb.Mirrors_MirrorClaim_FullMethodName:  {Class: Keeping, safety: idempotent},
	pb.Mirrors_MirrorPools_FullMethodName:  {Class: Keeping, safety: readOnly},
	pb.Mirrors_MirrorUpdate_FullMethodName: {Class: Keeping, safety: refusedIfRepeated},
	pb.Mirrors_MirrorRemove_FullMethodName: {Class: Keeping, safety: refusedIfRepeated},

	pb.DebugLogs_DebugLogState_FullMethodName:  {Class: Reading, safety: readOnly},
	pb.DebugLogs_DebugLogAppend_FullMethodName: {Class: Asking, safety: debugLogAppendSafety},
	pb.DebugLogs_DebugLogSync_FullMethodName:   {Class: Reading, safety: readOnly},
	pb.DebugLogs_DebugLogList_FullMethodName:   {Class: Reading, safety: readOnly, Dashboard: "GET /v1/debug-logs"},
	pb.DebugLogs_DebugLogRemove_FullMethodName: {Class: Asking, safety: refusedIfRepeated},

	pb.Trust_TrustedKeyList_FullMethodName:        {Class: Reading, safety: readOnly},
	pb.Trust_TrustedKeyAdd_FullMethodName:         {Class: Keeping, safety: trustedKeyAddSafety, Dashboard: "POST /v1/trusted-keys"},
	pb.Trust_TrustedKeyRemove_FullMethodName:      {Class: Keeping, safety: refusedIfRepeated},
	pb.Trust_TrustedKeyRemoveCheck_FullMethodName: {Class: Reading, safety: readOnly},

	pb.Prices_PriceList_FullMethodName:          {Class: Reading, safety: readOnly},
	pb.Prices_PriceSet_FullMethodName:           {Class: Asking, safety: idempotent, Dashboard: "POST /v1/prices"},
	pb.Prices_PriceCheck_FullMethodName:         {Class: Reading, safety: readOnly},
	pb.Prices_PriceEnd_FullMethodName:           {Class: Asking, safety: idempotent},
	pb.Prices_ProductEnd_FullMethodName:         {Class: Asking, safety: idempotent},
	pb.Prices_ProductList_FullMethodName:        {Class: Reading, safety: readOnly},
	pb.Prices_ProductSet_FullMethodName:         {Class: Asking, safety: idempotent},
	pb.Prices_ProductRemove_FullMethodName:      {Class: Asking, safety: idempotent},
	pb.Prices_ProductRemoveCheck_FullMethodName: {Class: Reading, safety: readOnly},

	pb.Notes_NoteList_FullMethodName: {Class: Reading, safety: readOnly, Dashboard: "GET /v1/notes"},
	pb.Notes_NoteSet_FullMethodName:  {Class: Asking, safety: idempotent, Dashboard: "POST /v1/notes"},

	pb.Tenants_TenantList_FullMethodName: {Class: Reading, safety: readOnly, Dashboard: "GET /v1/tenants"},

	pb.Access_AclBootstrap_FullMethodName:     {Class: Keeping, safety: ifCallerMadeToken},
	pb.Access_TokenCreate_FullMethodName:      {Class: Keeping, safety: ifCallerMadeToken},
	pb.Access_TokenList_FullMethodName:        {Class: Keeping, safety: readOnly, Dashboard: "GET /v1/tokens"},
	pb.Access_TokenRevoke_FullMethodName:      {Class: Keeping, safety: refusedIfRepeated},
	pb.Access_TokenRevokeCheck_FullMethodName: {Class: Reading, safety: readOnly},
	pb.Access_WhoAmI_FullMethodName:           {Class: Keeping, safety: readOnly},

	pb.SignIn_SignInOptions_FullMethodName: {Class: Reading, safety: readOnly},
	pb.SignIn_SignInStart_FullMethodName:   {Class: Reading, safety: readOnly},
	pb.SignIn_SignInFinish_FullMethodName:  {Class: Reading, safety: once}, // an authorization code is valid only once
	pb.SignIn_SignOut_FullMethodName:       {Class: Keeping, safety: refusedIfRepeated},

	pb.Membership_AutopilotState_FullMethodName:   {Class: Keeping, safety: readOnly},
	pb.Membership_AddPeer_FullMethodName:          {Class: Keeping, safety: idempotent},
	pb.Membership_ReplacePeer_FullMethodName:      {Class: Keeping, safety: replacePeerSafety},
	pb.Membership_RetirePeer_FullMethodName:       {Class: Keeping, safety: idempotent},
	pb.Membership_AdmitPeer_FullMethodName:        {Class: Keeping, safety: once},
	pb.Membership_GossipKeys_FullMethodName:       {Class: Keeping, safety: gossipKeysSafety},
	pb.Membership_ConnectionTarget_FullMethodName: {Class: Keeping, safety: readOnly},
	pb.Membership_Join_FullMethodName:             {Class: Keeping, safety: idempotent},

	pb.Operator_SnapshotSave_FullMethodName:    {Class: Keeping, safety: readOnly},
	pb.Operator_SnapshotRestore_FullMethodName: {Class: Keeping, safety: once},
	pb.Operator_HistorySave_FullMethodName:     {Class: Reading, safety: readOnly},

	pb.Diagnosis_Examine_FullMethodName: {Class: Keeping, safety: readOnly},
	pb.Diagnosis_Clock_FullMethodName:   {Class: Keeping, safety: readOnly},
	pb.Diagnosis_Monitor_FullMethodName: {Class: Keeping, safety: readOnly},
	pb.Diagnosis_Collect_FullMethodName: {Class: Keeping, safety: readOnly},
}

// ReportTimeout limits one report, including its wait for other reports to finish. It leaves room for a slow node to read
// a year of a large site's individual records.
const ReportTimeout = 15 * time.Minute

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
	// Classes is the number of classes.
	Classes
)

var classNames = [Classes]string{"read", "ask", "keep"}

// String returns the name of the class in metrics and traces.
func (c Class) String() string { return classNames[c] }

// Safety says whether a request may be sent again after an attempt whose outcome is unknown. The SDK and a forwarding
// follower both follow it.
type Safety uint8

const (
	// Once means that the request must not be repeated, because a second attempt could have a further effect.
	Once Safety = iota
	// RefusedIfRepeated means that a second attempt does no harm, but may be refused because the first one took effect.
	// After such a refusal, the outcome is still unknown.
	RefusedIfRepeated
	// Idempotent means that a second attempt does no harm, and that the caller can act on its response.
	Idempotent
	// ReadOnly means that the request changes nothing, so its outcome is never unknown.
	ReadOnly
)

// Repeatable reports whether a request may be sent again without the caller's knowledge.
func (s Safety) Repeatable() bool { return s != Once }

// Safety returns the safety of one request to the method. For a streaming method, the request may be nil.
func (m Method) Safety(request any) Safety {
	if m.safety == nil {
		return Once
	}
	return m.safety(request)
}

func once(any) Safety              { return Once }
func refusedIfRepeated(any) Safety { return RefusedIfRepeated }
func idempotent(any) Safety        { return Idempotent }
func readOnly(any) Safety          { return ReadOnly }

// byRequest adapts a rule that depends on the fields of a request. A request of any other type is never repeated.
func byRequest[Request any](rule func(Request) Safety) func(any) Safety {
	return func(request any) Safety {
		if r, ok := request.(Request); ok {
			return rule(r)
		}
		return Once
	}
}

// sequenced is a request that may have a sequence number.
type sequenced interface {
	GetSessionId() string
	GetSeq() uint64
}

// hasSeq reports whether the cluster recognizes a second attempt of the request, and replays its response.
func hasSeq(r sequenced) bool { return r.GetSessionId() != "" && r.GetSeq() != 0 }

var ifSequenced = byRequest(func(r sequenced) Safety {
	if hasSeq(r) {
		return Idempotent
	}
	return Once
})

var checkinSafety = byRequest(func(r *pb.CheckinRequest) Safety {
	namesLeases := len(r.GetLeaseIds()) > 0 || len(r.GetRefs()) > 0
	if hasSeq(r) || namesLeases || r.GetClose() {
		return Idempotent
	}
	return Once // a second attempt would also release the leases that the session has acquired since the first
})

var killSafety = byRequest(func(r *pb.KillRequest) Safety {
	switch {
	case r.GetDryRun():
		return ReadOnly
	case len(r.GetLeaseIds()) > 0 && len(r.GetHandles()) == 0:
		return Idempotent // lease IDs are never reused
	}
	return Once // a filter or a handle could select leases that were granted after the first attempt
})

var revokeBorrowSafety = byRequest(func(r *pb.RevokeBorrowRequest) Safety {
	if r.GetHandle() != 0 {
		return Once // the handle could belong to another lease by the second attempt
	}
	return RefusedIfRepeated
})

var policyApplySafety = byRequest(func(r *pb.PolicyApplyRequest) Safety {
	if r != nil && r.ExpectedVersion != nil {
		return RefusedIfRepeated
	}
	return Idempotent
})

var debugLogAppendSafety = byRequest(func(r *pb.DebugLogAppendRequest) Safety {
	if r.GetImportId() != 0 && r.GetFromMs() == r.GetToMs() {
		return Once // the request does not advance the import, so its records would be accepted again
	}
	return Idempotent
})

var trustedKeyAddSafety = byRequest(func(r *pb.TrustedKeyAddRequest) Safety {
	if r.GetDryRun() {
		return ReadOnly
	}
	return Idempotent
})

var ifCallerMadeToken = byRequest(func(r interface{ GetTokenDigest() []byte }) Safety {
	create, _ := r.(*pb.TokenCreateRequest)
	if len(r.GetTokenDigest()) > 0 || create.GetSecret() != "" {
		return Idempotent
	}
	return Once // the cluster would generate a second access token
})

var replacePeerSafety = byRequest(func(r *pb.ReplacePeerRequest) Safety {
	if r.GetBegun() {
		return Idempotent
	}
	return RefusedIfRepeated // the first attempt may have removed the old member
})

var gossipKeysSafety = byRequest(func(r *pb.GossipKeysRequest) Safety {
	if len(r.GetKeyIds()) == 0 {
		return ReadOnly
	}
	return Once // the call changes the node that receives it, and a second attempt could reach another node
})
