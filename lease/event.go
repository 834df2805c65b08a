package lease

import (
	"slices"
	"time"
)

// EventKind is the type of an Event.
type EventKind uint8

// Kinds of events.
const (
	Granted EventKind = iota + 1
	Ended
	Denied
	// Queued means that a request joined the wait queue. Dequeued means that a request left the queue. If the request
	// got its seats, the same log entry also has a Granted event.
	Queued
	Dequeued
)

func (k EventKind) String() string {
	switch k {
	case Granted:
		return "checkout"
	case Ended:
		return "release"
	case Denied:
		return "denied"
	case Queued:
		return "queued"
	case Dequeued:
		return "dequeued"
	}
	return "unknown"
}

// Event records a grant, a release, a denial or a change of the wait queue. Every Granted event is followed by
// exactly one Ended event for the same lease.
type Event struct {
	Kind EventKind
	// At and Date are the time of the event. In an Ended event, Start and StartDate are the time of the grant.
	At, Start        Time
	Date, StartDate  Date
	Lease            Ref
	Tenant           string
	Feature, Version string
	Count            int
	Session          SessionID
	Principal        Principal
	Release          Release // set in Ended events
	Reason           Reason  // set in Denied events, and in Dequeued events if the request got no seats
	// Final is true in a Denied event if retrying cannot help.
	Final bool
	// Vendor is the vendor that signed the license. In a Denied event it is the vendor of the requested
	// feature, or empty if the feature is unknown.
	Vendor string
	// Charge identifies the seats of the lease in Granted and Ended events. Two live leases in the same pool share
	// their seats if they have the same Charge number. The number is reused later.
	Charge uint32
	// Ticket identifies the queue entry in Queued and Dequeued events.
	Ticket uint64
	// InstanceID identifies the workload, if the client sent an ID.
	InstanceID string
	// Wait is how long the request was willing to wait in the queue. A lease from before log version 5 has no wait.
	Wait time.Duration
	// Capped is true in a Dequeued event if the request was waiting for a limit in the policy, and not for free seats.
	Capped bool
	// External is set if the seats belong to a third-party license server, whoever granted them. If only the server's
	// report shows the checkout, InstanceID is MirrorProjectPrefix and the mirror's name.
	External ExternalSource
	// The remaining fields are facts for the usage history. They are not set in Granted events.
	//
	// Licence is the ID of the license that provides the seats. Shareable is true if other leases can share the seats.
	// Overdraft is true if one of the seats is beyond the licensed number.
	Licence              string
	Shareable, Overdraft bool
	// Payment is what the lease costs. For a request that was denied or had to wait, it is set only if the license tokens
	// or suite seats were the limit.
	Payment Payment
}

// Payment describes the license tokens or suite seats that pay for a lease. They come from the lease's vendor.
type Payment struct {
	Feature, Version string
	Count            int32
	// Draw is the same for all live leases that share the payment, which is then as large as the largest Count. Draw is 0
	// if the payment cannot be shared. The number is reused later.
	Draw uint32
}

// Happened returns the number of events that TakeEvents would return.
func (ld *Ledger) Happened() int { return len(ld.events) }

// keptEvents is the capacity of the largest event buffer that TakeEvents keeps for reuse (about 400 KB). The capacity
// is enough for two events per command in a full log entry.
const keptEvents = 1024

// TakeEvents returns the events since the last call, in order. The caller owns the slice.
func (ld *Ledger) TakeEvents() []Event {
	if len(ld.events) == 0 {
		return nil
	}
	taken := slices.Clone(ld.events)
	if cap(ld.events) > keptEvents {
		ld.events = nil
		return taken
	}
	clear(ld.events) // let the garbage collector free their strings
	ld.events = ld.events[:0]
	return taken
}

// SwapEvents is like TakeEvents but avoids the copy. The caller passes in a slice that it no longer
// needs, and the ledger reuses that slice for new events.
func (ld *Ledger) SwapEvents(used []Event) (taken []Event) {
	taken, ld.events = ld.events, used[:0]
	return taken
}
