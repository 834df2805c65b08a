package model

import (
	"fmt"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// A sharer is a session and the seat that it gets, or 0 if it is denied.
type sharer struct {
	user, host string
	seat       int
}

// problemsOf returns what the model finds if sessions check out one second apart, and two of them may share a seat.
func problemsOf(sessions []sharer) string {
	h := New()
	entries := []history.Entry{{Index: 1, Term: 1, CalendarMS: 1000, Lead: &history.Lead{Node: "n1"}},
		{Index: 2, Term: 1, Epoch: 1, CalendarMS: 1000, Commands: []history.Command{{Kind: history.KindInstall, License: &history.LicenseFile{ID: "L", Vendor: "v", Tenant: "default",
			Entitlements: []history.Entitlement{{Feature: "cad", Version: "1.0", Count: 3, LifespanNS: 4 * second, GraceNS: 30 * second, ShareBy: "uh", ShareMax: 2}}}}}}}
	for i, s := range sessions {
		now, index := int64(i+1)*second, uint64(i+3)
		r := history.CommandResult{Leases: []history.AuditLease{{ID: uint64(i + 1), Token: index, Feature: "cad", Version: "1.0", Count: 1, Seats: []int{s.seat}, DeadlineNS: now + 4*second, Rev: 2}}}
		if s.seat == 0 {
			r = history.CommandResult{Reason: "no_seats"}
		}
		entries = append(entries, history.Entry{Index: index, Term: 1, Epoch: 1, StampNS: now, NowNS: now, CalendarMS: 1000, Commands: []history.Command{
			{Kind: history.KindCheckout, Session: fmt.Sprint("s", i), Digest: "d", Incarnation: 1, User: s.user, Host: s.host, Items: []history.Item{{Feature: "cad", Count: 1}}, Result: r}}})
	}
	var found []string
	for i := range entries {
		for _, p := range h.Apply(&entries[i]) {
			found = append(found, p.String())
		}
	}
	return strings.Join(found, "\n")
}

// Two sessions may share a seat. Four sessions of one user check out one second apart and never renew. A fifth session must then
// take the place of the first, whose TTL of 4 s has passed.
func TestModelDetectsIncorrectSeatSharing(t *testing.T) {
	for _, c := range []struct {
		name  string
		seats [5]int // the seat of each session, or 0 if it is denied
		want  string
	}{
		{"correct sharing", [5]int{1, 1, 2, 2, 1}, ""},
		{"three on a seat", [5]int{1, 1, 1, 2, 2}, "seat 1 of cad is given to lease 3 while lease 1, lease 2 holds it"},
		{"the third is refused", [5]int{1, 1, 0, 2, 2}, "the result is no_seats, want done"},
		{"an overdue session is not replaced", [5]int{1, 1, 2, 2, 3}, "lease 5 has seat 3, but its share group has seat 1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var sessions []sharer
			for _, seat := range c.seats {
				sessions = append(sessions, sharer{"ann", "ws", seat})
			}
			if all := problemsOf(sessions); c.want == "" && all != "" || !strings.Contains(all, c.want) {
				t.Errorf("found:\n%s\nwant: %s", all, c.want)
			}
		})
	}
}

func TestModelSharesASeatAmongTheSpellingsOfOneUserOnOneMachine(t *testing.T) {
	for _, c := range []struct {
		user, host string
		shares     bool
	}{
		{"ANN", "ws", true},
		{"ann@corp", "WS", true},
		{`CORP\ann`, "Ws", true},
		{"anna", "ws", false},
		{"ann", "ws.lab", false},
	} {
		for _, seat := range []int{1, 2} {
			found := problemsOf([]sharer{{"ann", "ws", 1}, {c.user, c.host, seat}})
			if correct := c.shares == (seat == 1); correct != (found == "") {
				t.Errorf("%s on %s gets seat %d beside ann on ws, and the model finds %q", c.user, c.host, seat, found)
			}
		}
	}
}
