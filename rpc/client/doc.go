// Package client is the Go SDK for Seatkeeper, a floating license server. An application uses it to check out
// a seat, keep the seat while it runs, and check it in when it exits.
//
// # Quick start
//
// [Checkout] connects to the cluster that SEATKEEPER_ADDR names and renews the seat in the background:
//
//	const vendorKey = "YOUR_PUBLIC_KEY" // from "seatkeeper license keygen"
//	lic, err := client.Checkout(ctx, "cad", client.WithVendorKeys(vendorKey), client.WithApplication("cad"), client.WithReacquire())
//	if err != nil {
//		log.Fatal("no license: ", err)
//	}
//	defer lic.Close()
//	for lic.WaitValid(ctx) == nil {
//		work()
//	}
//
// An in-house program that has no vendor key omits [WithVendorKeys]. To test your license check without a server,
// use package clienttest.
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
// A lease is in one of three states. [Lease.Valid] is true while the lease is Active or Expiring.
//
//	Active    the last heartbeat succeeded in time
//	Expiring  the lease's TTL has passed without a renewal, but its grace period has not
//	Lost      the grace period is over, or the cluster revoked the lease
//
// A lease that was lost only because the cluster was unreachable can become active again. The lease recovers when a
// later heartbeat shows that the cluster still holds it for this session. A recovered lease keeps its seats and its
// fencing token. A lease that the cluster has revoked or expired never recovers. With [WithReacquire], the session checks
// out an expired lease again in the background, and [Lease.WaitValid] blocks until it has. To do that yourself, call
// [Lease.Retake].
//
// # Deadlines and clocks
//
// A lease always becomes invalid on the client before the cluster can grant its seats to another client. Each response
// states how long the lease remains valid. The SDK counts the remaining time from the moment it sent the request, and
// subtracts [Margin] for clock drift. If responses give different deadlines, the SDK keeps the latest one.
// [Lease.Valid] compares the deadline with the clock on every call, instead of relying on a timer. A process that was
// paused or suspended therefore detects a lost lease immediately.
//
// For leases to expire on time, the local clock must keep running while the machine sleeps, and must be at most Margin
// slower than the cluster's clock. No single system clock meets both requirements. The SDK therefore reads the
// monotonic clock, the wall clock and, on Linux, CLOCK_BOOTTIME, and uses the one that advanced most. A pause of a
// virtual machine shows only on the wall clock, and only after the wall clock has been corrected. If the wall clock is
// set forward by mistake, a lease can appear lost until the next heartbeat succeeds.
//
// # Verifying licenses
//
// If [Config.VendorKeys] is set, the cluster must prove that each lease comes from a license that the vendor signed
// (see package lease/proof). The SDK verifies the proof at checkout, when it takes over a lease after a crash, and then
// once an hour.
//
// # Machine licenses
//
// If [Config.LicensePath] is set, a checkout first looks there for a license that the vendor signed for this machine's
// [MachineCode]. Such a license needs no server and no network.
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
// A follower redirects the client to the leader. The client follows a redirect only if the target is a configured
// address or is in the cluster's member list. If no configured node is reachable, the client requests the member list
// from the members that it already knows.
//
// A client with a connection string also saves the member list in the user's cache directory. If no other address
// responds, it tries the members that earlier programs have saved, and the addresses of a newly saved string.
package client

// A file's name begins with its subject, and a test file is named after the file or subject that it tests.
//
//	client*      the Client, and the function Checkout for programs that need one seat
//	config*      the settings, and how they are read from the environment
//	errors*      the Error type, its reasons, and the advice in its messages
//	clock        the clock on which leases are timed
//	call*        one request: its retry policy, its attempts, redirects, and the choice among several clusters
//	address*     which node to try: the configured names, the member list and what earlier programs remember
//	connection*  the connections to the nodes, their TLS and proxies, and the saved connection string
//	pipeline*    many requests on one stream
//	session*     a session's credentials and sequence numbers, its state file, and the sessions of crashed jobs
//	checkout*    getting seats: from the cluster, from its wait queue or from a local file
//	heartbeat*   renewing the leases of one session, or of several in a batch
//	lease*       what a program holds, why it can lose it, and getting it back
//	seat         what leases and borrowed seats have in common
//	proof        verifying that the vendor has licensed a seat
//	borrow*      seats for offline use, and their files
//	machine*     licenses for one machine, which need no server
//	backup       saving and restoring backups
//
// The subjects from call to pipeline are the transport. What can stand alone is in the packages below internal.
