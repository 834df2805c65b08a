// Package client is the Go SDK for Seatkeeper, a floating license server. An application uses it to check out
// a seat, keep the seat while it runs, and check it in when it exits.
//
// # Quick start
//
// [Checkout] connects to the cluster that SEATKEEPER_ADDR names and renews the seat in the background:
//
//	lic, err := client.Checkout(ctx, "cad")
//	if err != nil {
//		log.Fatal("no license: ", err)
//	}
//	defer lic.Close()
//	for lic.Valid() {
//		work()
//	}
//
// A program that you sell should also pass [WithVendorKeys] and [WithApplication]. To test your license check
// without a server, use package clienttest.
//
// # Clients, sessions and leases
//
// To hold several features at once, create a [Client] and open a [Session]. A Client connects to the
// cluster's nodes and finds the leader. A Session represents one run of a process, and renews all of its
// leases with one heartbeat. A [Lease] is a grant of one or more seats of a feature.
//
// A session has an ID and a secret, which the SDK generates. If you give the session a state file, an
// application that restarts after a crash takes over the leases of its previous run.
//
// # Lease states
//
// A lease is in one of three states. [Lease.Valid] is true in the first two.
//
//	Active    the last heartbeat succeeded in time
//	Expiring  the lease's TTL has passed without a renewal, but its grace period has not
//	Lost      the grace period is over, or the cluster revoked the lease
//
// If a lease was lost only because the cluster was unreachable, it becomes active again when a later
// heartbeat shows that the cluster still holds it for this session. It keeps its seats and its fencing token.
// A lease that the cluster has revoked or expired never becomes active again; call [Lease.Retake] to check
// out a new one.
//
// # Deadlines and clocks
//
// A lease always becomes invalid on the client before the cluster can grant its seats to another client. Each
// response states how long the lease remains valid. The SDK counts that time from the moment it sent the
// request, subtracts [Margin] for clock drift, and keeps the latest deadline of all responses. [Lease.Valid]
// compares the deadline with the clock on every call and does not depend on a timer, so a process that was
// paused or suspended detects a lost lease immediately.
//
// This guarantee assumes that the local clock keeps running while the machine sleeps, and is at most Margin
// slower than the cluster's clock. No single system clock does that. The SDK therefore reads the monotonic
// clock, the wall clock and, on Linux, CLOCK_BOOTTIME, and uses the one that advanced most. Only the wall
// clock reveals that a virtual machine was paused, and only after it has been corrected. If the wall clock is
// set forward by mistake, a lease can appear lost until the next heartbeat succeeds.
//
// # Verifying licenses
//
// If [Config.VendorKeys] is set, the SDK accepts a lease only with a proof that it comes from a license
// signed by the vendor (see package lease/proof). The SDK verifies the proof at checkout, when it takes over
// a lease after a crash, and then once an hour.
//
// # Errors
//
// A failed request returns an [*Error] with a stable reason. Test for a reason with [errors.Is] and a value
// such as [ErrNoSeats]. Do not match the text of an error, because it can change between releases.
//
// # Retries and failover
//
// Checkouts and check-ins carry a sequence number. If a response is lost, the SDK sends the request again
// with the same number, to any node, so a retry never takes a second seat.
//
// A follower redirects the client to the leader. The client follows a redirect only to a configured address,
// or to an address that a configured node lists as a cluster member. If no configured node is reachable, the
// client requests the member list from the members that it already knows.
package client
