package sim

import (
	"slices"

	"github.com/hashicorp/raft"

	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// leasesOfJob returns the leases that "kill --booking" selects.
func leasesOfJob(ld *lease.Ledger, booking string) (held []lease.Lease) {
	sessions, _ := ld.SessionsOfJob("", booking)
	for _, id := range sessions {
		leases, _ := ld.Leases(lease.Filter{Session: id}, 0, 100)
		held = append(held, leases...)
	}
	return held
}

// requeued records the leases that a requeue may end early. It must not apply to a borrowed seat.
func (m *monitor) requeued(l *raft.Log, c *logv1.Requeue, done bool) {
	if !done {
		return
	}
	m.w.report.Requeued++
	for _, ref := range c.Refs {
		id := lease.ID(ref.Id)
		if x, live := m.live[id]; live && uint64(x.Token) == ref.Token && m.promised.terms[id].kind == borrowed {
			m.w.fail("L4", "entry %d: the borrowed lease %d was requeued", l.Index, id)
		}
		m.promised.now.may[id] = true
	}
}

// checkRequeue checks invariant Q3: a requeue is not recorded as a revocation, its seats go to no booking, and the booking that
// it names keeps no unused seats.
func (m *monitor) checkRequeue(l *raft.Log, s *step) {
	c := s.command.GetRequeue()
	if c == nil || s.reply.Refusal != nil {
		return
	}
	for _, e := range s.events {
		if e.Release == lease.ReleasedByAdmin {
			m.w.fail("Q3", "entry %d: the requeue of lease %d was recorded as a revocation", l.Index, e.Lease.ID)
		}
		if e.Release != 0 && !m.promised.now.may[e.Lease.ID] {
			return // an expired lease does give its seats back to its booking
		}
	}

	for _, before := range m.previous.bookings {
		at := slices.IndexFunc(s.view.bookings, func(b lease.Booking) bool { return b.ID == before.ID })
		if at < 0 {
			continue
		}
		allowed := unusedSeats(before)
		if before.ID == c.Booking {
			allowed = 0
		}
		if unused := unusedSeats(s.view.bookings[at]); unused > allowed {
			m.w.fail("Q3", "entry %d: booking %s keeps %d unused seats after a requeue, want at most %d", l.Index, before.ID, unused, allowed)
		}
	}
}

func unusedSeats(b lease.Booking) (seats int) {
	for _, line := range b.Lines {
		seats += line.Count - line.Used - line.Requeued
	}
	return seats
}
