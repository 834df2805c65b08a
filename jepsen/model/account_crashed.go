package model

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// seatsWouldHelp lists the refusals that more free seats can prevent, unless they are final.
var seatsWouldHelp = []string{"no_seats", string(history.Queued), "reserved_for_others", "max_reached"}

// Replaces reports whether a command must end a session as crashed. A checkout leaves a session that it names alone if
// a later run has resumed that session, or if more free seats would not help the checkout.
func (acc *Account) Replaces(c *history.Command, session string) bool {
	hopeless := c.Result.Reason != "" && (c.Result.Final || !slices.Contains(seatsWouldHelp, c.Result.Reason))
	if c.Result.Reason == "overloaded" { // a checkout can be told to retry before or after it has ended the sessions
		hopeless = c.Result.Final || !c.Result.Replaced
	}
	if hopeless || c.Result.Replayed || session == c.Session {
		return false
	}
	return slices.ContainsFunc(c.Replaces, func(x history.Crashed) bool {
		return x.Session == session && (x.Incarnation == 0 || x.Incarnation >= acc.runs[session])
	})
}

// Renewed reports whether a lease is certainly still valid, because its holder sent a heartbeat in time.
func (acc *Account) Renewed(p *Lease) bool {
	pool := acc.Pools[p.Feature]
	return p.Kind == Ordinary && pool != nil && acc.Now < acc.lastSeen[p.Session]+pool.LifespanNS+pool.GraceNS
}
