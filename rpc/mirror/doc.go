// Package mirror keeps a Seatkeeper pool in sync with the seats in use on a third-party license server, so that jobs
// can queue for those seats in Seatkeeper. A mirror is an ordinary API client and stores nothing locally.
//
// The mirror compares each usage report from the third-party server with the leases and bookings that Seatkeeper has
// granted. A checkout on the third-party server is called external if it matches no Seatkeeper lease or booking. The
// mirror first reserves the seats of external checkouts (see package mirrors), so that the count of free seats stays
// correct. The mirror then creates a lease for each external checkout, so that users can see who has the seat. If the
// third-party server has not reported recently, the mirror reserves all seats, so that no new ones are granted.
//
// Several processes can run the same mirror, but only one is active. The mirror's status record in the cluster
// (mirrors.Pulse) names the active process. Two active processes would do no harm, so no lock is needed. Both would
// derive the same session ID from each line of the report, and would therefore check out the same lease.
package mirror
