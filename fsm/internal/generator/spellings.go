package generator

import (
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/internal/proptest"
	"github.com/seatkeeper/seatkeeper/lease"
)

// A Speller returns another spelling of the name of a user, a host or a project. The name can be a pattern, but is never empty.
type Speller func(of lease.SubjectType, name string) string

// Command returns a copy of a command in which all users, hosts and projects are spelled again.
func (spell Speller) Command(cmd lease.Command) lease.Command {
	switch c := cmd.(type) {
	case lease.Checkout:
		c.Principal = spell.principal(c.Principal)
		return c
	case lease.Borrow:
		c.Principal = spell.principal(c.Principal)
		return c
	case lease.MakeBooking:
		return spell.booking(c)
	case lease.HoldBooking:
		c.MakeBooking = spell.booking(c.MakeBooking)
		return c
	case lease.ApplyPolicy:
		c.Policy.Groups = copyWith(c.Policy.Groups, spell.group)
		c.Policy.Rules = copyWith(c.Policy.Rules, func(r *lease.Rule) { spell.name(r.Who.Type, &r.Who.Name) })
		return c
	case lease.UpdateMirror:
		c.Pools = copyWith(c.Pools, spell.report)
		return c
	}
	return cmd
}

func (spell Speller) name(of lease.SubjectType, name *string) {
	if *name != "" && (of == lease.SubjectUser || of == lease.SubjectHost || of == lease.SubjectProject) {
		*name = spell(of, *name)
	}
}

func (spell Speller) userAndHost(user, host *string) {
	spell.name(lease.SubjectUser, user)
	spell.name(lease.SubjectHost, host)
}

func (spell Speller) principal(who lease.Principal) lease.Principal {
	spell.userAndHost(&who.User, &who.Host)
	spell.name(lease.SubjectProject, &who.Project)
	return who
}

func (spell Speller) booking(c lease.MakeBooking) lease.MakeBooking {
	c.Only = spell.principal(c.Only)
	c.Job.Identity = spell.principal(c.Job.Identity)
	return c
}

func (spell Speller) group(g *lease.PolicyGroup) {
	of := lease.SubjectUser
	if g.Hosts {
		of = lease.SubjectHost
	}
	g.Members = copyWith(g.Members, func(member *string) { spell.name(of, member) })
}

func (spell Speller) report(pool *lease.ExternalChange) {
	pool.Begun = copyWith(pool.Begun, func(c *lease.ExternalCheckout) { spell.userAndHost(&c.User, &c.Host) })
	pool.Queue = copyWith(pool.Queue, func(w *lease.ExternalWaiter) { spell.userAndHost(&w.User, &w.Host) })
	pool.Reservations = copyWith(pool.Reservations, func(r *lease.ExternalReservation) { spell.name(r.For.Type, &r.For.Name) })
}

// copyWith returns a copy of a list in which each element has been changed.
func copyWith[T any](list []T, change func(*T)) []T {
	list = slices.Clone(list)
	for i := range list {
		change(&list[i])
	}
	return list
}

// AnyCase returns a name in a random letter case.
func AnyCase(r *proptest.Run, name string) string {
	return proptest.Pick(r, name, strings.ToUpper(name), strings.ToUpper(name[:1])+name[1:])
}

// AnyLogin returns a short name as it is, or with the site's domain in one of its two forms.
func AnyLogin(r *proptest.Run, short string) string {
	return proptest.Pick(r, short, short+"@corp", `corp\`+short)
}

// Unverified removes the credentials from the requests of every second session. It reports whether no credentials can ever prove the
// logins in the command, so that a domain does not make them a guest's.
func Unverified(cmd lease.Command) (_ lease.Command, never bool) {
	switch c := cmd.(type) {
	case lease.Checkout:
		never = ClientNumber(c.Session.ID)%2 == 0
		c.UserVerified = c.UserVerified && !never
		return c, never
	case lease.Borrow:
		never = ClientNumber(c.Session.ID)%2 == 0
		c.UserVerified = c.UserVerified && !never
		return c, never
	}
	return cmd, true
}

// respell changes the letter case of the names in a command, and gives some users and hosts a domain.
func (g *Generator) respell(cmd lease.Command) lease.Command {
	cmd, reported := Unverified(cmd)
	return Speller(func(of lease.SubjectType, name string) string {
		switch {
		case of == lease.SubjectUser && reported && slices.Contains(Users, name):
			name = AnyLogin(g.r, name)
		case of == lease.SubjectHost && name == "h1" && g.r.OneIn(6):
			name += ".corp"
		}
		return AnyCase(g.r, name)
	}).Command(cmd)
}
