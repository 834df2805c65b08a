package model

import (
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// Ann and Bob hold the two seats. Ann crashes, and Carl's checkout replaces her session.
func TestModelDetectsIncorrectReplacements(t *testing.T) {
	ended := func(id uint64, why string) history.AuditEvent {
		return history.AuditEvent{Kind: history.EventEnded, ID: id, Reason: why}
	}
	refused := func(c *history.Command, reason string) {
		c.Events, c.Result = nil, history.CommandResult{Reason: reason}
	}
	for _, test := range []struct {
		name   string
		change func(annsHeartbeat, carl, annsLateHeartbeat *history.Command)
		want   string // part of an expected problem, or empty for none
	}{
		{"a correct replacement", func(_, _, _ *history.Command) {}, ""},
		{"a session that was not named ends", func(_, c, _ *history.Command) { c.Events = append(c.Events, ended(12, "client_exit")) },
			"lease 12 ended (client_exit), but should not have"},
		{"the named session survives", func(_, c, _ *history.Command) { c.Events = nil }, "lease 11 should have ended"},
		{"the lease ends with another reason", func(_, c, _ *history.Command) { c.Events[0].Reason = "normal" }, "want client_exit"},
		{"the seat lingers", func(_, c, _ *history.Command) { c.Result = history.CommandResult{Reason: "no_seats", Replaced: true} },
			"the result is no_seats, want done"},
		{"the replacement is not confirmed", func(_, c, _ *history.Command) { c.Result.Replaced = false }, "replaced=false, want true"},
		{"the old session stays open", func(_, _, late *history.Command) { late.Result.Reason = "" }, "the result is done, want session_unknown"},
		{"a resumed session ends", func(ann, _, _ *history.Command) { ann.Incarnation = 2 }, "lease 11 ended (client_exit), but should not have"},
		{"a resumed session is skipped", func(ann, c, late *history.Command) {
			refused(c, "no_seats")
			ann.Incarnation, c.Result.Replaced, late.Result.Reason = 2, true, "fenced"
		}, ""},
		{"a hopeless checkout ends the session", func(_, c, _ *history.Command) {
			c.Items[0].Feature, c.Result = "unknown", history.CommandResult{Reason: "no_feature"}
		}, "lease 11 ended (client_exit), but should not have"},
		{"a hopeless checkout leaves the session alone", func(_, c, late *history.Command) {
			refused(c, "no_feature")
			c.Items[0].Feature = "unknown"
			late.Result = history.CommandResult{Leases: []history.AuditLease{
				{ID: 11, Token: 3, Feature: "cad", Version: "1.0", Count: 1, Seats: []int{1}, DeadlineNS: 10 * second}}}
		}, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			all := baseLog()
			entries := append(all[:5:5], all[8])
			entries[5].HasEnded = false // as in the log of a real node
			entries[5].Commands = append(entries[5].Commands,
				history.Command{Kind: history.KindRenew, Session: "ann", Digest: "dann", Incarnation: 1, Result: history.CommandResult{Reason: "session_unknown"}})
			carl := &entries[5].Commands[0]
			carl.Seq, carl.Replaces = 1, []history.Crashed{{Session: "ann", Incarnation: 1}}
			carl.Events, carl.Result.Replaced = []history.AuditEvent{ended(11, "client_exit")}, true
			test.change(&entries[3].Commands[0], carl, &entries[5].Commands[1])

			h := New()
			var found []string
			for i := range entries {
				for _, p := range h.Apply(&entries[i]) {
					found = append(found, p.String())
				}
			}
			if got := strings.Join(found, "\n"); test.want == "" && got != "" || !strings.Contains(got, test.want) {
				t.Errorf("found:\n%s\nwant: %s", got, test.want)
			}
		})
	}
}
