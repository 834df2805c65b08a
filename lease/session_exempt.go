package lease

import (
	"cmp"
	"crypto/subtle"
	"slices"
)

// A program that started before authentication was enabled has no access token, and cannot be given one while it runs.
// Its session is therefore exempt: the API accepts the session's secret in place of a token for heartbeats and
// check-ins. A later checkout needs a token, and ends the exemption. Otherwise the seats that were taken with a token
// could be kept after that token is revoked.

// ExemptSessions exempts all existing sessions when the entry at the given index enables authentication. Their requests
// leave the wait queue, so that they get no new seats. The sessions of waiting bookings and of mirrors have no secret,
// and are not affected.
func (ld *Ledger) ExemptSessions(index uint64) {
	if !ld.applies(earlierSessionsAreExempt) {
		return
	}
	var waiting []sessionSlot
	ld.eachSession(func(slot sessionSlot, s *sessionRow) bool {
		if s.Digest == (SecretDigest{}) {
			return true
		}
		ld.setExempt(slot, true)
		if ld.queue.firstEntryOf(slot) != 0 {
			waiting = append(waiting, slot)
		}
		return true
	})
	// The order of the slots depends on other tenants, so the requests leave in the order of their arrival.
	arrival := func(slot sessionSlot) uint64 { return ld.entryAt(ld.queue.firstEntryOf(slot)).Ticket }
	slices.SortFunc(waiting, func(a, b sessionSlot) int { return cmp.Compare(arrival(a), arrival(b)) })
	for _, slot := range waiting {
		ld.endEntriesOf(slot, Left)
		ld.dropEphemeral(slot)
	}
	ld.settle(index)
}

func (ld *Ledger) setExempt(slot sessionSlot, value bool) {
	if ld.sessions.At(slot).exempt() == value {
		return
	}
	s := ld.sessions.Edit(ld.gen, slot)
	ld.sessionIndex.exempt -= s.exemptCount()
	s.flags ^= exempt
	ld.sessionIndex.exempt += s.exemptCount()
}

// HasExemptSessions reports whether any session is exempt from authentication.
func (ld *Ledger) HasExemptSessions() bool { return ld.sessionIndex.exempt > 0 }

// CheckSecret reports whether a session exists and has the given secret. If so, it also reports whether the session is
// exempt from authentication.
func (ld *Ledger) CheckSecret(id SessionID, digest SecretDigest) (valid, exempt bool) {
	slot := ld.findSession(id)
	if slot == 0 {
		return false, false
	}
	s := ld.sessions.At(slot)
	valid = subtle.ConstantTimeCompare(s.Digest[:], digest[:]) == 1
	return valid, valid && s.exempt()
}
