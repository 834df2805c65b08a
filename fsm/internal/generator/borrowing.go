package generator

import (
	"time"

	"github.com/seatkeeper/seatkeeper/internal/proptest"
	"github.com/seatkeeper/seatkeeper/lease"
)

func (g *Generator) borrowPeriod() time.Duration {
	if g.sometimes(ChangingTerms, 6) {
		return time.Duration(g.r.Between(1, 30)) * time.Hour
	}
	return g.r.Seconds(2, 200)
}

func (g *Generator) borrow(t *tenant) lease.Command {
	c := proptest.Pick(g.r, t.clients...)
	cmd := lease.Borrow{Tenant: t.name, Session: g.numberedSession(c), Principal: c.who, InstanceID: c.instance, Item: g.item(), For: g.borrowPeriod()}
	cmd.UserVerified = g.sometimes(AllRules, 4)
	cmd.Ephemeral = cmd.Session.Seq == 0 && g.sometimes(FaultyClients, 10)
	return cmd
}

func (g *Generator) renewBorrow(t *tenant) lease.Command {
	l, _ := g.someLease(t, lease.Borrowed, lease.Quarantined)
	return lease.RenewBorrow{Ref: l.Ref, For: g.borrowPeriod()}
}

func (g *Generator) returnEarly(t *tenant) lease.Command {
	l, _ := g.someLease(t, lease.Borrowed, lease.Quarantined)
	return lease.ReturnEarly{Ref: l.Ref}
}

func (g *Generator) revokeBorrow(t *tenant) lease.Command {
	l, _ := g.someLease(t, lease.Borrowed, lease.Quarantined)
	return lease.RevokeBorrow{Tenant: proptest.Pick(g.r, t.name, ""), ID: l.ID, AtOnce: g.r.OneIn(3), By: "root"}
}
