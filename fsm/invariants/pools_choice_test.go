package invariants

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
)

var poolChoiceCases = []string{"shares although another pool has room", "session limit reached in several pools", "reserved seat granted"}

// poolChoice checks three rules for a feature that has several pools. A user's second program shares the user's seat, whichever
// permitted pool that seat is in. A user's session limit counts the sessions of all versions. A user can always check out a seat
// that the policy reserves for that user.
func poolChoice(r *run) {
	share := sharedBy(r.Between(2, 3))
	share.Total = pick(r, 0, 4)
	s := r.newSite(share)
	rules := s.accessRules()
	reservation := siteRule{lease.RuleReserve, s.somePools(), "boss", 1}
	reserves := r.OneIn(2)
	if reserves {
		rules = append(rules, reservation)
	}
	s.apply(rules)
	for n := range r.Steps(60) {
		switch x := r.IntN(20); {
		case x < 12:
			who := lease.Principal{User: pick(r, users...), Host: "h1"}
			s.startProgram(client{n, tenant, who}, s.item(1), share, reserves)
		case x < 19:
			s.checkInAny()
		case reserves:
			boss := client{n, tenant, lease.Principal{User: reservation.user}}
			item := lease.Item{Feature: "cad", Version: reservation.on.version, Count: 1, Accept: lease.Accept{Variant: reservation.on.variant}}
			reply := s.do(boss.checkout(item))
			require(reply.ok(), "a seat of %v is reserved, but its owner was refused: %v", reservation.on, reply.Refusal)
			s.must(boss.checkIn())
			r.Note("reserved seat granted", true)
		}
	}
}

// startProgram checks out one seat and verifies the result. If reserved is true, the policy reserves one seat for another user.
func (s *site) startProgram(c client, item lease.Item, share lease.ShareRule, reserved bool) {
	canShare, free := false, 0
	for _, p := range s.pools {
		if !p.serves(item) || !s.allows(c.who.User, p) || share.Total > 0 && len(s.sessionsInFamily(c.who.User, p)) >= share.Total {
			continue
		}
		sessions := s.where(func(h *holding) bool { return h.who.User == c.who.User && s.poolOf(h) == p })
		canShare = canShare || len(sessions) < share.MaxSessions*s.seatsIn(p.selection, c.who.User)
		free += s.free(p)
	}
	before := s.seatsIn(selection{}, "")
	reply := s.do(c.checkout(item))
	if !reply.ok() {
		require(!canShare, "%s has a seat to share, but was refused: %v", c.who.User, reply.Refusal)
		require(free == 0 || reserved && free == 1, "%s may use %d free seats, but was refused: %v", c.who.User, free, reply.Refusal)
		return
	}
	p := s.poolOf(s.of(c)[0])
	require(s.allows(c.who.User, p), "the policy does not let %s have a seat of %v", c.who.User, p.selection)
	require(!canShare || s.seatsIn(selection{}, "") == before, "%s has a seat to share, but took another one", c.who.User)
	s.run.Note("shares although another pool has room", canShare && free > s.free(p))

	sessions := s.sessionsInFamily(c.who.User, p)
	require(share.Total == 0 || len(sessions) <= share.Total, "%s has %d sessions, but the license allows %d", c.who.User, len(sessions), share.Total)
	spread := slices.ContainsFunc(sessions, func(h *holding) bool { return h.version != p.version })
	s.run.Note("session limit reached in several pools", spread && len(sessions) == share.Total)
}

// sessionsInFamily returns a user's leases in all pools that have the same vendor and variant as p, whatever their version.
func (s *site) sessionsInFamily(name string, p sitePool) []*holding {
	return s.where(func(h *holding) bool { return h.who.User == name && h.vendor == p.vendor && h.variant == p.variant })
}
