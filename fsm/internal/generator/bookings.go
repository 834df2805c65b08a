package generator

import (
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/proptest"
	"github.com/seatkeeper/seatkeeper/lease"
)

func (g *Generator) bookingID() string { return fmt.Sprint("job-", g.r.IntN(4)) }

func (g *Generator) someBooking(t *tenant) (booking lease.Booking, found bool) {
	bookings := read(g, func(ledger *lease.Ledger) []lease.Booking { return ledger.ListBookings(t.name, 100) })
	return proptest.Pick(g.r, bookings...), len(bookings) > 0
}

func (g *Generator) booking(t *tenant) lease.MakeBooking {
	cmd := lease.MakeBooking{Tenant: t.name, ID: g.bookingID(), Items: g.items(), For: g.r.Seconds(1, 300), By: "scheduler"}
	if g.r.OneIn(12) {
		cmd.For = proptest.Pick(g.r, time.Hour, 30*time.Hour)
	}
	who := proptest.Pick(g.r, t.clients...).who
	if g.sometimes(AllRules, 4) {
		who.Project = "p1"
	}
	cmd.Only = proptest.Pick(g.r, lease.Principal{}, lease.Principal{}, lease.Principal{User: who.User, Host: who.Host},
		lease.Principal{User: who.User}, lease.Principal{Host: who.Host, Project: who.Project})
	if g.r.OneIn(3) {
		identity := lease.Principal{User: who.User, Host: who.Host, IP: proptest.Pick(g.r, "", "10.1.0.7"), Project: who.Project}
		cmd.Job = lease.Job{Identity: identity, Label: "wing"}
	}
	return cmd
}

func (g *Generator) makeBooking(t *tenant) lease.Command { return g.booking(t) }

func (g *Generator) holdBooking(t *tenant) lease.Command {
	cmd := lease.HoldBooking{MakeBooking: g.booking(t), Wait: proptest.Pick(g.r, 0, time.Minute, time.Hour, g.r.Seconds(1, 60)), Shrink: g.r.OneIn(6)}
	if g.r.OneIn(4) {
		cmd.Items = nil
	}
	return cmd
}

// shrinkBooking lowers a booking to one seat of each feature.
func (g *Generator) shrinkBooking(t *tenant) lease.Command {
	booking, found := g.someBooking(t)
	if !found {
		return nil
	}
	cmd := lease.MakeBooking{Tenant: t.name, ID: booking.ID, For: g.r.Seconds(1, 300), Only: booking.Only}
	for _, line := range booking.Lines {
		cmd.Items = append(cmd.Items, lease.Item{Feature: line.Feature, Count: 1, Accept: line.Accept})
	}
	return lease.HoldBooking{MakeBooking: cmd, Shrink: true}
}

func (g *Generator) cancelBooking(t *tenant) lease.Command {
	return lease.CancelBooking{Tenant: t.name, ID: g.bookingID(), By: "scheduler"}
}

// startJob makes a checkout name a booking. The booking usually exists, and often has the requested feature.
func (g *Generator) startJob(t *tenant, cmd *lease.Checkout) {
	booking, found := g.someBooking(t)
	if !found {
		if g.r.OneIn(4) {
			cmd.Booking = g.bookingID()
		}
		return
	}
	cmd.Booking = booking.ID
	cmd.UserVerified = g.r.OneIn(4)
	if g.r.OneIn(2) {
		cmd.Items[0].Feature = booking.Lines[0].Feature
	}
}
