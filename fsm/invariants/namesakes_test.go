package invariants

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/fsm/internal/generator"
	"github.com/seatkeeper/seatkeeper/lease"
)

// A login is a user name, and whether credentials prove it.
type login struct {
	name     string
	verified bool
}

const (
	partnersAnn = "ann@partner"
	// stranger differs from partnersAnn only in a short name that nothing lists. The same patterns match both.
	stranger = "amy@partner"
)

var namesakeLogins = []login{
	{"ann", false}, {"ann@corp", false}, {"Ann@lab", false}, {partnersAnn, true}, {"ANN", true}, {`CORP\ann`, false}, {`LAB\ann`, false},
	{"ann@corp", true}, {"ann@lab", true}, {"bob", false},
}

func loginOf(session lease.SessionID) login {
	return namesakeLogins[generator.ClientNumber(session)%len(namesakeLogins)]
}

func (l login) isGuest() bool {
	_, domain := splitLogin(l.name)
	return l.verified && domain != ""
}

// matches reports whether two logins can be one person's. A guest matches only its own domain.
func (l login) matches(other login) bool {
	_, domain := splitLogin(l.name)
	_, otherDomain := splitLogin(other.name)
	return sameUser(l.name, other.name) && (domain == otherDomain || !l.isGuest() && !other.isGuest())
}

var namesakeCases = []string{
	"short name shares a seat with a domain", "short name shares a suite seat with a domain", "namesakes hold one feature",
	"namesake is refused a booking", "guest is refused the short name's booking", "another spelling uses a booking", "guest gets a seat",
}

// namesakes runs a program in which almost all users are called ann: without a domain or in one of three, reported or verified. No
// shared or lingering seat may have two domains, and nobody may use a namesake's booking.
//
// A twin runs the same program with another short name for one guest. No decision may change, so the guest has gained nothing from
// the short name's rules, seats and bookings. The policies therefore lack the rules that limit a guest too. There is no mirror, because
// a third-party server knows a program only by its short name.
func namesakes(r *run) {
	// Both twins need the checks of listings, whose queries change the order in which equal deadlines come due.
	twins := [2]*cluster{r.newClusterWith(consistencyChecks | listingChecks), r.newClusterWith(listingChecks)}
	before := twins[0].listings.last
	owners := map[string]string{} // the user to whom each booking is restricted
	twins[0].observe = func(s result) {
		r.checkSeatsOfNamesakes(s, before, twins[0].listings.last)
		r.checkBookingsOfNamesakes(s, owners)
		before = twins[0].listings.last
	}
	renamed := logins(func(name string) string {
		if name == partnersAnn {
			return stranger
		}
		return name
	})

	scope := r.twinScope() &^ (generator.Mirrors | generator.FaultyClients | generator.Disasters)
	r.compareTwins(scope, twins, func(cmd lease.Command) [2]lease.Command {
		cmd = r.amongNamesakes(cmd)
		return [2]lease.Command{cmd, renamed.Command(cmd)}
	})
}

// amongNamesakes gives each session its login, makes each booking that names a user one for ann, and removes the limits for users.
func (r *run) amongNamesakes(cmd lease.Command) lease.Command {
	switch c := cmd.(type) {
	case lease.Checkout:
		who := loginOf(c.Session.ID)
		c.Principal.User, c.UserVerified = who.name, who.verified
		return c
	case lease.Borrow:
		who := loginOf(c.Session.ID)
		c.Principal.User, c.UserVerified = who.name, who.verified
		return c
	case lease.MakeBooking, lease.HoldBooking:
		owner := pick(r, "ann", "ann@corp", "ann@lab")
		return logins(func(string) string { return owner }).Command(c)
	case lease.ApplyPolicy:
		c.Policy.Rules = slices.DeleteFunc(slices.Clone(c.Policy.Rules), func(rule lease.Rule) bool {
			limits := rule.Kind == lease.RuleMax || rule.Kind == lease.RuleExclude || rule.Kind == lease.RuleExcludeBorrow
			return limits && (rule.Who.Type == lease.SubjectUser || rule.Who.Type == lease.SubjectGroup)
		})
		return c
	}
	return cmd
}

// holderOf returns the login under which a lease is counted. A booked seat can be counted under the job's owner.
func holderOf(session lease.SessionID, who lease.Principal) login {
	return login{who.User, loginOf(session).verified}
}

// sharedByAnybody reports whether the license lets different users share the seat of a lease, for example all users of a host.
func sharedByAnybody(l *listedLease) bool {
	return l.pool.Share.By != 0 && l.pool.Share.By&lease.MaskUser == 0
}

// succeeds reports whether a lease has the seat or the suite seat of one that has ended. The numbers alone do not tell, because a
// lease of another pool can get them once they are free.
func succeeds(l, old *listedLease) bool {
	sameSuite := l.pool.Draw.Suite && old.pool.Draw.Suite && l.pool.Draw.Of == old.pool.Draw.Of
	return onOneSeat(l.Lease, old.Lease) && (l.pool == old.pool || sameSuite)
}

func (r *run) checkSeatsOfNamesakes(s result, before, after *listing) {
	for i, x := range after.leases {
		for _, y := range after.leases[:i] {
			a, b := holderOf(x.Session, x.Principal), holderOf(y.Session, y.Principal)
			r.Note("namesakes hold one feature", x.Feature == y.Feature && !sameUser(a.name, b.name) && a.name != "bob" && b.name != "bob")
			if onOneSeat(x.Lease, y.Lease) && !sharedByAnybody(x) {
				require(a.matches(b), "the leases %v of %v and %v of %v are on one seat", x.ID, a, y.ID, b)
				r.Note("short name shares a seat with a domain", a.name == "ann" && b.name == "ann@corp")
				r.Note("short name shares a suite seat with a domain", a.name == "ann" && b.name == "ann@corp" && x.pool.Draw.Suite)
			}
		}
	}

	for _, e := range s.events {
		r.Note("guest gets a seat", e.Kind == lease.Granted && e.Principal.User == partnersAnn)
		old := before.byID[e.Lease.ID]
		if e.Kind != lease.Ended || e.Release != lease.ReleasedLingerOver || old == nil || old.end <= s.at || sharedByAnybody(old) {
			continue
		}
		owner := holderOf(old.Session, old.Principal)
		var takers []login
		for _, grant := range s.events {
			if l := after.byID[grant.Lease.ID]; grant.Kind == lease.Granted && l != nil && succeeds(l, old) {
				takers = append(takers, holderOf(grant.Session, grant.Principal))
			}
		}
		require(takers == nil || slices.ContainsFunc(takers, owner.matches), "the lingering seat of %v goes to %v", owner, takers)
	}
}

func (r *run) checkBookingsOfNamesakes(s result, owners map[string]string) {
	booking, books := s.cmd.(lease.MakeBooking)
	if hold, holds := s.cmd.(lease.HoldBooking); holds {
		booking, books = hold.MakeBooking, len(hold.Items) > 0
	}
	if books && (s.ok() || s.reason() == lease.InQueue) && !s.Replayed {
		owners[booking.ID] = booking.Only.User
	}

	c, isCheckout := s.cmd.(lease.Checkout)
	owner := login{name: owners[c.Booking]}
	if !isCheckout || owner.name == "" || s.Replayed {
		return
	}
	who := loginOf(c.Session.ID)
	granted := s.ok() && s.has(lease.Granted, c.Session.ID)
	require(!granted || who.matches(owner), "%v uses the booking of %s", who, owner.name)
	r.Note("another spelling uses a booking", granted && who.name != owner.name)
	r.Note("namesake is refused a booking", s.reason() == lease.Forbidden && who.name != "bob" && !sameUser(who.name, owner.name))
	r.Note("guest is refused the short name's booking", s.reason() == lease.Forbidden && who.isGuest() && owner.name == "ann")
}
