package manage

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/names"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/changes"
)

// This file handles a Kill that selects by user: the spellings of the name, and the queue entries and bookings.

// namedInNote is how many bookings or users a note names.
const namedInNote = 20

func listInNote(list []string) string {
	if len(list) > namedInNote {
		list = append(list[:namedInNote:namedInNote], fmt.Sprintf("and %d more", len(list)-namedInNote))
	}
	return strings.Join(list, ", ")
}

// namesakeNote names the users whom a removal has left alone although they have the same short name.
func namesakeNote(what string, users []string) *string {
	if len(users) == 0 {
		return nil
	}
	slices.Sort(users)
	return new(fmt.Sprintf("These names can belong to other people, so their %s stay: %s. If one of them is the same person, repeat the action with that name.",
		what, listInNote(slices.Compact(users))))
}

// identifyUser decides once which spellings the selected user has, and makes the filter leave the others alone.
//
// A name with a domain can be that of a guest, who may hold nothing by now. It therefore includes the short name only if a program
// reports that name with its domain, and no credentials prove it.
func (s *selection) identifyUser(ld *lease.Ledger) {
	if s.filter.User == "" || s.filter.Keep != nil {
		return
	}
	s.user = names.VerifiedUser(s.filter.User)

	spellings := map[names.Name]string{}
	all := s.filter
	all.User = s.user.Short
	all.Keep = func(who lease.Principal) bool {
		spellings[lease.UserNameOf(who)] = who.User
		return false
	}
	ld.Leases(all, 0, 1)
	ld.QueueMatching(all, lease.Turn{}, 1)

	if reported := names.User(s.filter.User); spellings[reported] != "" && spellings[s.user] == "" {
		s.user = reported
	}
	for name, spelling := range spellings {
		if !s.user.Matches(name) {
			s.namesakes = append(s.namesakes, spelling)
		}
	}
	s.filter.Keep = func(who lease.Principal) bool { return s.user.Matches(lease.UserNameOf(who)) }
}

// byUser reports whether the selection ends all that a user has, and not single leases.
func (s selection) byUser() bool {
	return s.filter.User != "" && len(s.ids)+len(s.handles) == 0 && !s.requeue
}

// queueEntries returns the user's queue entries that match the selection.
func (s selection) queueEntries(ld *lease.Ledger) []lease.QueueEntry {
	if !s.byUser() {
		return nil
	}
	entries, _ := ld.QueueMatching(s.filter, lease.Turn{}, math.MaxInt)
	return entries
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
		if s.user.Matches(names.User(cmp.Or(b.Job.Identity.User, b.Only.User))) {
			ids = append(ids, b.ID)
		}
	}
	if len(ids) == 0 {
		return nil
	}
	return new(fmt.Sprintf("Seats stay booked for these jobs of %s: %s. To free them, run `seatkeeper booking cancel JOB` for each job.",
		s.filter.User, listInNote(ids)))
}
