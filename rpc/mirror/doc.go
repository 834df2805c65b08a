// Package mirror keeps a Seatkeeper pool in sync with the seats in use on a third-party license server, so that jobs
// can queue for those seats in Seatkeeper. A mirror is an API client and stores no state of its own.
//
// The mirror compares each usage report from the server with the leases and bookings that Seatkeeper has granted. A
// checkout on the server that matches no such lease or booking is an external checkout. The mirror first reserves the
// seats of external checkouts (see package mirrors), which keeps the count of free seats correct. It then checks out a
// lease for each external checkout, which makes it visible to users. If there is no recent report, the mirror reserves
// all seats.
//
// If several processes run the same mirror, the one named in the mirror's status note (mirrors.Pulse, a record in the
// cluster's replicated state) is active. No lock is needed. The session ID of an external checkout is derived from its
// line in the report, so two active processes would check out the same lease.
package mirror
