package lease

import "time"

// Reply is the response to one command. Refusal is nil if the command succeeded.
type Reply struct {
	Refusal *Refusal
	Session SessionInfo
	// Leases lists the leases that a Checkout granted, or that the session holds after a Renew. Each lease's remaining
	// time is always measured from this response, even if the request is a duplicate.
	Leases []Lease
	// Lost lists leases that have ended although the client may think that it still holds them.
	Lost []Lost
	// Released lists the leases that CheckIn, Kill or Expire ended.
	Released []Released
	// Renewed has one result for each session of a RenewMany, in the same order.
	Renewed []Renewed
	// PolicyVersion is the version of the active policy after an ApplyPolicy. PolicySame is true if the submitted
	// policy was already active and nothing changed.
	PolicyVersion uint64
	PolicySame    bool
	// Lent holds the extra data needed to create a borrow token. Only Borrow and RenewBorrow set it.
	Lent *Lent
	// Refused are the items that a partial checkout did not get.
	Refused []Refused
	// Place describes the request's entry in the wait queue. Place is set if the refusal's reason is InQueue.
	Place *QueueEntry
	// Booking is the booking that was made or cancelled.
	Booking *Booking
	// Claim is the fencing token that ClaimMirror issued.
	Claim uint64
	// Replayed is true if the request is a duplicate of one that was already carried out.
	Replayed bool
}

// SessionInfo is the information about a session that responses include.
type SessionInfo struct {
	ID          SessionID
	Incarnation uint64
	// Heartbeat is the renewal interval, which is a third of the shortest TTL among the session's leases.
	Heartbeat time.Duration
}

// Lease describes a lease in responses and listings. Its fields are copied from the ledger's internal record.
type Lease struct {
	Ref
	Handle           Handle
	Tenant           string
	Feature, Version string
	Count            int
	// Seats lists the numbers of the lease's seats. Leases that share seats show the same numbers.
	Seats []int
	State State
	// Remaining is the time until the lease's deadline, and is never negative. Grace is the grace period that follows
	// the deadline.
	Remaining, Grace time.Duration
	Since            Date
	Session          SessionID
	Principal        Principal
	InstanceID       string
	// Rev is a counter that increases with each heartbeat of the session. An Expire command includes Rev, so that the
	// command fails if the lease was renewed in the meantime.
	Rev uint64
	// Deadline is when the lease becomes Expiring unless it is renewed.
	Deadline Time
	// Until is the date on which the borrow period ends, or 0 if the lease is not borrowed.
	Until Date
	// Vendor is the vendor that signed the license. Charge identifies the set of seats that the lease uses, so
	// leases with the same Charge share their seats.
	Vendor string
	Charge uint32
	// Sharers is the number of other leases that share these seats.
	Sharers int
	// Overdraft is true if the lease has a seat beyond the licensed count.
	Overdraft bool
	// Origin describes the license that provides the seats. All leases of a pool point to the same Origin, so callers
	// must not modify it.
	Origin *Origin
	// RequestedVersion is the version that the client requested, or "" for any version. The Version field holds the
	// licensed version.
	RequestedVersion string
	// Drawn is nil unless the lease is paid for with license tokens or suite seats.
	Drawn *Drawn
	// External is nil unless the lease stands for a checkout on a third-party license server. Remaining is then the time
	// until that server's report is stale.
	External *ExternalLease
}

// Drawn describes the license tokens or suite seats that pay for a lease. If two leases have the same Drawn.ID, the
// same tokens or suite seats pay for both.
type Drawn struct {
	ID               uint32
	Feature, Version string
	Seats            int
}

// Lost describes a lease that ended although its holder did not check it in.
type Lost struct {
	Ref
	Feature string
	Reason  Release
	// Count and Until are set if an operator killed the lease and its holder has not been told yet. Count is how many
	// seats the holder may still be using, and Until is when the holder must stop. Both fields appear in snapshots and
	// are zero in responses.
	Count int
	Until Time
}

// Released describes a lease that a command has ended.
type Released struct {
	Ref
	Feature string
	Count   int
	Reason  Release
}

// Refused is an item that a partial checkout did not get, together with the reason.
type Refused struct {
	Item    Item
	Refusal *Refusal
}
