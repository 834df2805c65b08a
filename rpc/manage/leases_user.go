package manage

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/changes"
)

// This file handles what a user has besides leases when Kill selects by user: queue entries and bookings.

// namedBookings is how many bookings a note names.
const namedBookings = 20

// byUser reports whether the selection names a user, and no single leases.
func (s selection) byUser() bool { return s.filter.User != "" && len(s.ids)+len(s.handles) == 0 }

// queueEntries returns the user's queue entries that match the selection.
func (s selection) queueEntries(ld *lease.Ledger) (selected []lease.QueueEntry) {
	if !s.byUser() {
		return nil
	}
	f := s.filter
	entries, _ := ld.QueueOfUser(f.Tenant, f.Feature, f.User, lease.Turn{}, math.MaxInt)
	for _, p := range entries {
		if p.Principal.User == f.User && (f.Host == "" || f.Host == p.Principal.Host) && (f.Session.IsZero() || f.Session == p.Session) {
			selected = append(selected, p)
		}
	}
	return selected
}

// cancelWaits cancels queue entries, and returns how many of them were still waiting.
func (s *Services) cancelWaits(ctx context.Context, tenant string, entries []lease.QueueEntry) (uint32, error) {
	by := auth.CallerOf(ctx).Name
	canceled, err := removeAll(ctx, s, entries, func(p lease.QueueEntry) lease.Command {
		return lease.CancelWaiter{Tenant: tenant, Handle: p.Handle, By: by}
	}, changes.OfCanceledWaits)
	return uint32(len(canceled)), err
}

// bookingNote names the user's granted bookings. Kill leaves them alone, because they belong to a scheduler.
func (s selection) bookingNote(ld *lease.Ledger) *string {
	if !s.byUser() {
		return nil
	}
	var ids []string
	bookings, _ := ld.BookingsOfFeature(s.filter.Tenant, "", s.filter.Feature, 0, math.MaxInt)
	for _, b := range bookings {
		if cmp.Or(b.Job.Identity.User, b.Only.User) == s.filter.User {
			ids = append(ids, b.ID)
		}
	}
	if len(ids) == 0 {
		return nil
	}

	if len(ids) > namedBookings {
		ids = append(ids[:namedBookings], fmt.Sprintf("and %d more", len(ids)-namedBookings))
	}
	return new(fmt.Sprintf("Seats stay booked for these jobs of %s: %s. To free them, run `seatkeeper booking cancel JOB` for each job.",
		s.filter.User, strings.Join(ids, ", ")))
}
