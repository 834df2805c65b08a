package history

// Result is the outcome that the service reported: Granted, Done, or the API's reason code for a refusal,
// such as no_seats or fenced.
type Result string

// Results that are not refusals.
const (
	// Granted is the result of a checkout that got its seats.
	Granted Result = "granted"
	// Done is the result of any other successful operation.
	Done Result = "done"
	// Accepted and Rejected are the results of a write to the mock resource that checks fencing tokens.
	Accepted Result = "accepted"
	Rejected Result = "rejected"
)

const (
	// Queued is the result of a checkout that is waiting in the queue. Refused returns true for Queued.
	Queued Result = "queued"
	// Fenced is the result of a request with an outdated fencing token. A repeated checkout also gets Fenced if the
	// lease that it first received has ended.
	Fenced Result = "fenced"
)

// Refused reports whether the result is a definite refusal.
func (r Result) Refused() bool {
	return r != "" && r != Granted && r != Done && r != Accepted && r != Rejected
}

// Item is one feature that a checkout requests.
type Item struct {
	Feature string `json:"feature"`
	Version string `json:"version,omitempty"`
	Variant string `json:"variant,omitempty"`
	Count   int    `json:"count"`
}

// Ref identifies a lease by its ID and fencing token. Both are encoded as strings, because a Ref also appears in audits.
type Ref struct {
	ID    uint64 `json:"id,string"`
	Token uint64 `json:"token,omitempty,string"`
}

// Lease is a lease as it appears in a response. Times are in milliseconds, as in the API.
type Lease struct {
	ID          uint64 `json:"id"`
	Handle      uint64 `json:"handle,omitempty"`
	Feature     string `json:"feature,omitempty"`
	Version     string `json:"version,omitempty"`
	Count       int    `json:"count,omitempty"`
	Seats       []int  `json:"seats,omitempty"`
	Token       uint64 `json:"token,omitempty"`
	State       string `json:"state,omitempty"`
	RemainingMS int64  `json:"remaining_ms,omitempty"`
	GraceMS     int64  `json:"grace_ms,omitempty"`
	// User, Host and Session are set only in lease listings.
	User    string `json:"user,omitempty"`
	Host    string `json:"host,omitempty"`
	Session string `json:"session,omitempty"`
}

// Ended is a lease that has ended, with the API's release reason.
type Ended struct {
	ID      uint64 `json:"id"`
	Token   uint64 `json:"token,omitempty"`
	Feature string `json:"feature,omitempty"`
	Count   int    `json:"count,omitempty"`
	Reason  string `json:"reason,omitempty"`
}

// Crashed names a session that a checkout replaces. The incarnation is encoded as a string, because a Crashed also
// appears in audits.
type Crashed struct {
	Session     string `json:"session"`
	Incarnation uint64 `json:"incarnation,omitempty,string"`
}

// Checkout requests seats. Result and the fields after it come from the response.
type Checkout struct {
	Tenant string `json:"tenant,omitempty"`
	Items  []Item `json:"items"`
	User   string `json:"user,omitempty"`
	Host   string `json:"host,omitempty"`
	WaitMS int64  `json:"wait_ms,omitempty"`
	// QueueMS is how long the request may wait in the queue. Booking names the booking whose seats it uses.
	QueueMS  int64     `json:"queue_ms,omitempty"`
	Booking  string    `json:"booking,omitempty"`
	Replaces []Crashed `json:"replaces,omitempty"`

	Result   Result  `json:"result,omitempty"`
	Final    bool    `json:"final,omitempty"`
	Replayed bool    `json:"replayed,omitempty"`
	Leases   []Lease `json:"leases,omitempty"`
	// Replaced is true if all sessions in Replaces have ended. A refusal does not report it.
	Replaced bool `json:"replaced,omitempty"`
	// Position is the request's position in the queue, if Result is Queued.
	Position int `json:"position,omitempty"`
}

// Renew is a heartbeat. Leases lists the leases that the session holds after the heartbeat. Lost lists the leases that
// ended since the previous heartbeat.
type Renew struct {
	Held []Ref `json:"held,omitempty"`

	Result Result  `json:"result,omitempty"`
	Leases []Lease `json:"leases,omitempty"`
	Lost   []Ended `json:"lost,omitempty"`
}

// Checkin releases the leases in Refs, or all leases of the session if Refs is empty.
type Checkin struct {
	Refs  []Ref `json:"refs,omitempty"`
	Close bool  `json:"close,omitempty"`

	Result   Result  `json:"result,omitempty"`
	Replayed bool    `json:"replayed,omitempty"`
	Released []Ended `json:"released,omitempty"`
}

// Kill is an operator's request to revoke leases. As in the API, a lease is revoked only if it matches every filter
// field that is set.
type Kill struct {
	IDs     []uint64 `json:"ids,omitempty"`
	Handles []uint64 `json:"handles,omitempty"`
	User    string   `json:"user,omitempty"`
	Host    string   `json:"host,omitempty"`
	Session string   `json:"session,omitempty"`
	Feature string   `json:"feature,omitempty"`
	// Requeue lets the programs get their seats back.
	Requeue bool `json:"requeue,omitempty"`

	Result Result  `json:"result,omitempty"`
	Killed []Lease `json:"killed,omitempty"`
}

// Matches reports whether the filters of this kill request could match the lease.
func (k *Kill) Matches(x *Lease) bool {
	return (len(k.IDs) == 0 || has(k.IDs, x.ID)) && (len(k.Handles) == 0 || x.Handle == 0 || has(k.Handles, x.Handle)) &&
		(k.User == "" || SameUser(k.User, x.User)) && (k.Host == "" || sameHost(k.Host, x.Host)) &&
		(k.Session == "" || k.Session == x.Session) && (k.Feature == "" || k.Feature == x.Feature)
}

func has(list []uint64, x uint64) bool {
	for _, y := range list {
		if x == y {
			return true
		}
	}
	return false
}

// PoolUse is one pool in a status response.
type PoolUse struct {
	Tenant  string `json:"tenant,omitempty"`
	Feature string `json:"feature"`
	Version string `json:"version,omitempty"`
	Total   int    `json:"total"`
	InUse   int    `json:"in_use"`
}

// NodeState is one node in a status response.
type NodeState struct {
	ID      string `json:"id"`
	Role    string `json:"role,omitempty"`
	Applied uint64 `json:"applied,omitempty"`
	Hash    string `json:"hash,omitempty"`
}

// Status reads the usage of the pools. If Stale is set, the node responds from its local state without
// contacting the leader.
type Status struct {
	Stale bool `json:"stale,omitempty"`

	Result        Result      `json:"result,omitempty"`
	Leader        string      `json:"leader,omitempty"`
	Epoch         uint64      `json:"epoch,omitempty"`
	ClusterTimeMS int64       `json:"cluster_time_ms,omitempty"`
	Pools         []PoolUse   `json:"pools,omitempty"`
	Nodes         []NodeState `json:"nodes,omitempty"`
	Sessions      int         `json:"sessions,omitempty"`
	Leases        int         `json:"leases,omitempty"`
}

// Leases lists the live leases, optionally for one feature only. Complete is true if the listing fit on one page.
type Leases struct {
	Feature string `json:"feature,omitempty"`
	Stale   bool   `json:"stale,omitempty"`

	Result   Result  `json:"result,omitempty"`
	Complete bool    `json:"complete,omitempty"`
	Leases   []Lease `json:"leases,omitempty"`
}

// Verify checks whether the lease with this fencing token is still valid.
type Verify struct {
	ID    uint64 `json:"id"`
	Token uint64 `json:"token"`

	Result Result `json:"result,omitempty"`
	Valid  bool   `json:"valid"`
}

// Write is a write to the mock resource. The resource must accept a write only if its fencing token is at least as
// high as every token seen before. Order is the write's position, counted from 1, among all writes that the resource
// processed.
type Write struct {
	Resource string `json:"resource"`
	ID       uint64 `json:"id,omitempty"`
	Token    uint64 `json:"token"`
	Data     string `json:"data,omitempty"`

	Result  Result `json:"result,omitempty"`
	Order   uint64 `json:"order,omitempty"`
	Highest uint64 `json:"highest,omitempty"`
}

// License applies a license, or removes it if Remove is set.
type License struct {
	ID      string `json:"id"`
	Remove  bool   `json:"remove,omitempty"`
	Replace bool   `json:"replace,omitempty"`

	Result Result `json:"result,omitempty"`
}

// Transfer transfers leadership to another node.
type Transfer struct {
	To string `json:"to,omitempty"`

	Result Result `json:"result,omitempty"`
}

// Believe records that a client believes it holds a lease from At to Until. A later Believe record can extend the
// interval, and a Lost record can end the interval early. At is when the response arrived. Until is the deadline that
// the client computed, including the grace period. At and Until are on the harness's clock. The harness adds a Believe
// record for each response that confirms the lease.
type Believe struct {
	Lease Lease `json:"lease"`
	At    int64 `json:"at"`
	Until int64 `json:"until"`
}

// Lost records that a client stopped relying on a lease at the time At, before the lease's deadline. Read the clock for
// At before sending a check-in, or the client will appear to have used the lease for longer than it did. Cause is one
// of the constants below or the service's release reason.
type Lost struct {
	ID    uint64 `json:"id"`
	Token uint64 `json:"token,omitempty"`
	At    int64  `json:"at"`
	Cause string `json:"cause,omitempty"`
}

// Values of Lost.Cause that originate in the client and not in the service.
const (
	CauseReleased = "released" // the client is about to release the lease
	CauseCrashed  = "crashed"  // the client was killed
)

// Fault is one injected fault. A fault is recorded once when it starts, and again with the observed effect when it
// stops. Fault IDs are unique within a run.
type Fault struct {
	ID string `json:"id"`
	// Family is the kind of fault, such as partition-halves, kill or power-all.
	Family string `json:"family"`
	// Nodes are the nodes that the fault targets.
	Nodes []string `json:"nodes,omitempty"`
	// CutOff lists the clients that cannot reach a quorum during the fault.
	CutOff []string `json:"cut_off,omitempty"`
	// NoMajority is true if the cluster has no quorum during the fault, so no client can be served.
	NoMajority bool `json:"no_majority,omitempty"`
	// BreaksClock is true if the fault makes a process's clock drift beyond the documented margin. Guarantees that
	// depend on accurate clocks do not apply during the fault.
	BreaksClock bool `json:"breaks_clock,omitempty"`

	// Bit is true if the fault took effect. Proof describes the observed effect, such as dropped packets,
	// lost writes or a new leader.
	Bit   bool   `json:"bit"`
	Proof string `json:"proof,omitempty"`
}

// Phase marks the start of a phase of the run.
type Phase struct {
	Name string `json:"name"`
}

// The phases of a run, in order.
const (
	PhaseWarm   = "warm"   // load without faults
	PhaseFaults = "faults" // load with faults
	PhaseHealed = "healed" // all faults are over; the load continues
	PhaseQuiet  = "quiet"  // clients keep their leases but request no new ones
	PhaseClosed = "closed" // every session was closed
	PhaseEnd    = "end"    // the last reads were made
)

// valueOf returns a pointer to a zero value of the Op.Value type for a kind of operation, or nil for an unknown kind.
func valueOf(f F) any {
	switch f {
	case FCheckout:
		return &Checkout{}
	case FRenew:
		return &Renew{}
	case FCheckin:
		return &Checkin{}
	case FKill:
		return &Kill{}
	case FStatus:
		return &Status{}
	case FLeases:
		return &Leases{}
	case FVerify:
		return &Verify{}
	case FWrite:
		return &Write{}
	case FLicense:
		return &License{}
	case FTransfer:
		return &Transfer{}
	case FLeave:
		return &Leave{}
	case FBook, FCancel:
		return &Book{}
	case FBorrow:
		return &Borrow{}
	case FReturn, FRevoke:
		return &Return{}
	case FPolicy:
		return &Policy{}
	case FBelieve:
		return &Believe{}
	case FLost:
		return &Lost{}
	case FStart, FStop:
		return &Fault{}
	case FPhase:
		return &Phase{}
	}
	return nil
}

// ResultOf returns the result in a completion's value, or "" if it has none.
func ResultOf(value any) Result {
	switch v := value.(type) {
	case *Checkout:
		return v.Result
	case *Renew:
		return v.Result
	case *Checkin:
		return v.Result
	case *Kill:
		return v.Result
	case *Status:
		return v.Result
	case *Leases:
		return v.Result
	case *Verify:
		return v.Result
	case *Write:
		return v.Result
	case *License:
		return v.Result
	case *Transfer:
		return v.Result
	case *Leave:
		return v.Result
	case *Book:
		return v.Result
	case *Borrow:
		return v.Result
	case *Return:
		return v.Result
	case *Policy:
		return v.Result
	}
	return ""
}
