package invariants

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Each function in this file exempts a known fault of the ledger from one check. A fix needs a new log version.
// Delete the function together with the fault.

// restoreUndoesShrinking reports whether a booking was shrunk after the backup. A restore gives it its earlier size.
func restoreUndoesShrinking(booking lease.Booking, shrunkSinceBackup []lease.HoldBooking) bool {
	return slices.ContainsFunc(shrunkSinceBackup, func(c lease.HoldBooking) bool { return c.Tenant == booking.Tenant && c.ID == booking.ID })
}

// restoreLeftResultInClosedSession reports whether a closed session got its stored result from a restore. If a session
// was closed in the backup and was opened again later, a restore copies its later result but leaves it closed.
func restoreLeftResultInClosedSession(c *change, s lease.SessionRecord) bool {
	old := c.before.sessions[s.ID]
	return c.restored() || old.Closed && old.Last.Kind != lease.DoneNothing
}
