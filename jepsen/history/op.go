package history

import (
	"encoding/json"
	"fmt"
)

// Process identifies who performed an operation. Client processes are numbered from 0, and Nemesis and
// Observer are negative.
type Process int

// Processes that are not clients.
const (
	// Nemesis is the process that injects faults.
	Nemesis Process = -1
	// Observer is the process that records which leases clients believe they hold.
	Observer Process = -2
)

// NextProcess returns the process number that a client uses after an operation with an unknown outcome
// ("info"). As in Jepsen, the process number modulo the number of clients identifies the client.
func NextProcess(p Process, concurrency int) Process { return p + Process(concurrency) }

// Type says whether a record is the invocation of an operation or its completion ("ok", "fail" or "info").
type Type string

// The operation types, which the package comment explains.
const (
	Invoke Type = "invoke"
	OK     Type = "ok"
	Fail   Type = "fail"
	Info   Type = "info"
)

// F is the kind of an operation. The kind determines the Go type of Op.Value.
type F string

// The kinds of operation, each with the type of its value.
const (
	FCheckout F = "checkout" // *Checkout
	FRenew    F = "renew"    // *Renew: one heartbeat that the workload sent or the SDK reported
	FCheckin  F = "checkin"  // *Checkin
	FKill     F = "kill"     // *Kill
	FStatus   F = "status"   // *Status
	FLeases   F = "leases"   // *Leases
	FVerify   F = "verify"   // *Verify
	FWrite    F = "write"    // *Write: a write to the mock resource that checks fencing tokens
	FLicense  F = "licence"  // *License: apply or remove a license file
	FTransfer F = "transfer" // *Transfer: an operator transfers leadership

	// Operations that only the "rules" workload performs.
	FLeave  F = "leave"  // *Leave: leave the wait queue
	FBook   F = "book"   // *Book: book seats for a job
	FCancel F = "cancel" // *Book: cancel a booking
	FBorrow F = "borrow" // *Borrow: borrow a seat for offline use
	FReturn F = "return" // *Return: return a borrowed seat
	FRevoke F = "revoke" // *Return: an operator revokes a borrowed seat
	FPolicy F = "policy" // *Policy: replace the policy

	// Records of the leases that clients believe they hold. These records have the process Observer and the type
	// "info".
	FBelieve F = "believe" // *Believe
	FLost    F = "lost"    // *Lost

	// Fault records, which have the process Nemesis and the type "info".
	FStart F = "start" // *Fault: a fault begins
	FStop  F = "stop"  // *Fault: a fault ends; records whether it took effect
	FPhase F = "phase" // *Phase
)

// Op is one line of a history.
type Op struct {
	// Index is the line number, counted from 0. Time is in nanoseconds since the start of the run. Writer.Append sets
	// both Index and Time.
	Index   int64   `json:"index"`
	Time    int64   `json:"time"`
	Process Process `json:"process"`
	Type    Type    `json:"type"`
	F       F       `json:"f"`
	// Value holds the operation's request and response, or is nil. The field F determines the type of Value.
	Value any `json:"value"`
	// Error explains why the operation is a "fail" or an "info".
	Error string `json:"error,omitempty"`

	// Client names the worker that performed the operation. Unlike the process number, the name never changes. The
	// worker also sends the name as its session's instance_id, so that the name appears in the Raft log.
	Client string `json:"client,omitempty"`
	// Node is the node that responded. If the responding node is unknown, Node is the node that the request was sent
	// to.
	Node string `json:"node,omitempty"`
	// Request identifies the application's request across retries. See the package comment.
	Request string `json:"request,omitempty"`
	// Session (32 hexadecimal digits), Incarnation and Seq are the values that were sent. Seq is 0 if the SDK
	// does not expose it.
	Session     string `json:"session,omitempty"`
	Incarnation uint64 `json:"incarnation,omitempty"`
	Seq         uint64 `json:"seq,omitempty"`
	// RaftIndex and Term identify the log entry that applied the request. For a read, they identify the last entry
	// applied before the read. RaftIndex and Term are 0 if there was no response.
	RaftIndex uint64 `json:"raft_index,omitempty"`
	Term      uint64 `json:"term,omitempty"`
	// Transport is how the request was sent: sdk, grpc or http.
	Transport string `json:"transport,omitempty"`
}

// IsClient reports whether a client performed the operation. Only client operations have both an invocation
// and a completion.
func (o *Op) IsClient() bool { return o.Process >= 0 }

// UnmarshalJSON decodes an operation, and gives Value the type that belongs to its kind.
func (o *Op) UnmarshalJSON(data []byte) error {
	type fields Op // the same fields without this method
	record := struct {
		*fields
		Value *json.RawMessage `json:"value"`
	}{fields: (*fields)(o)}
	if err := json.Unmarshal(data, &record); err != nil {
		return err
	}
	value := valueOf(o.F)
	if value == nil {
		return fmt.Errorf("unknown kind of operation %q", o.F)
	}
	if record.Value == nil {
		return nil
	}
	o.Value = value
	return json.Unmarshal(*record.Value, value)
}

// Newcomer begins the names of the clients that open new connections for every request.
const Newcomer = "newcomer"

// Leaver starts the name of each client in the crowd that joins the wait queue and gives up all at once.
const Leaver = "leaver"
