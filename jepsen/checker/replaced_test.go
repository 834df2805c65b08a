package checker

import (
	"slices"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// replacingAnn makes a checkout replace Ann's session. The given leases end before the checkout's other events.
func replacingAnn(c history.Command, ended ...uint64) history.Command {
	c.Replaces = []history.Crashed{{Session: "ann", Incarnation: 1}}
	var events []history.AuditEvent
	for _, id := range ended {
		events = append(events, history.AuditEvent{Kind: history.EventEnded, ID: id, Feature: "cad", Reason: "client_exit"})
	}
	for _, x := range c.Result.Leases {
		events = append(events, history.AuditEvent{Kind: history.EventGranted, ID: x.ID, Session: c.Session, User: c.User, Feature: "cad", Count: x.Count})
	}
	c.Events = append(events, c.Events...)
	return c
}

func TestRuleCheckersJudgeReplacements(t *testing.T) {
	ann, bob, cid := checkoutCmd(1, "ann", 1, 2), checkoutCmd(2, "bob", 3), checkoutCmd(3, "cid", 1, 2)
	annWaits, danWaits, cidWaits := queuedCheckoutCmd(1, "ann", 3, 0), queuedCheckoutCmd(1, "dan", 2, 0), queuedCheckoutCmd(2, "cid", 3, 0)
	annResumes := history.Command{Kind: history.KindRenew, Session: "ann", Incarnation: 2}
	excluded := cid
	excluded.Result = history.CommandResult{Reason: "excluded", Final: true}
	retriesAfter, retriesBefore := cid, cid
	retriesAfter.Result = history.CommandResult{Reason: "overloaded", Replaced: true}
	retriesBefore.Result = history.CommandResult{Reason: "overloaded"}
	neverRetries := cid
	neverRetries.Result = history.CommandResult{Reason: "overloaded", Final: true, Replaced: true}
	afterDan, afterAnnLeft := cidWaits, cidWaits
	afterDan.Events = append(queueGrantEvents(4, 1, "dan", 1, 2), cidWaits.Events...)
	afterAnnLeft.Events = append([]history.AuditEvent{{Kind: history.EventDequeued, Ticket: 1, Reason: "left"}}, cidWaits.Events...)

	for _, c := range []struct {
		name  string
		steps []any
		want  string // the checks that fail
	}{
		{"the new job gets the seats", []any{ann, bob, replacingAnn(cid, 1)}, ""},
		{"a session that was not named ends", []any{ann, bob, replacingAnn(cid, 1, 2)}, "R7"},
		{"an expired lease ends too", []any{ann, bob, 8, replacingAnn(cid, 1, 2)}, ""},
		{"the named session survives a grant", []any{ann, replacingAnn(checkoutCmd(3, "cid", 3))}, "R7"},
		{"the seats linger while the new job waits", []any{ann, bob, replacingAnn(cidWaits)}, "R7"},
		{"the old session stays open", []any{ann, replacingAnn(cid, 1), checkoutCmd(4, "ann", 3)}, "R7"},
		{"a waiter is served first", []any{ann, bob, danWaits, replacingAnn(afterDan, 1)}, ""},
		{"the new job overtakes a waiter", []any{ann, bob, danWaits, replacingAnn(cid, 1)}, "R2"},
		{"the old queue entry ends", []any{bob, annWaits, replacingAnn(afterAnnLeft)}, ""},
		{"the old queue entry stays", []any{bob, annWaits, replacingAnn(cidWaits)}, "R7"},
		{"the new job evades its cap", []any{policy(rule("max", "cid", 1)), ann, replacingAnn(cid, 1)}, "R5"},
		{"a hopeless checkout leaves the session alone", []any{ann, replacingAnn(excluded)}, ""},
		{"a hopeless checkout ends the session", []any{ann, replacingAnn(excluded, 1)}, "R7"},
		{"a checkout must retry after it has ended the session", []any{ann, replacingAnn(retriesAfter, 1)}, ""},
		{"a checkout that must retry ends the session without saying so", []any{ann, replacingAnn(retriesBefore, 1)}, "R7"},
		{"a checkout that must retry ends another session too", []any{ann, bob, replacingAnn(retriesAfter, 1, 2)}, "R7"},
		{"a checkout that must not retry ends the session", []any{ann, replacingAnn(neverRetries, 1)}, "R7"},
		{"a resumed session is skipped", []any{ann, annResumes, replacingAnn(cidWaits)}, ""},
		{"a resumed session ends", []any{ann, annResumes, replacingAnn(cid, 1)}, "R7"},
		{"a borrowed seat stays", []any{borrowCmd(1, "ann", 99*sec, 3), replacingAnn(cid)}, ""},
		{"a borrowed seat is freed", []any{borrowCmd(1, "ann", 99*sec, 3), replacingAnn(cid, 1)}, "R3"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var failed, evidence []string
			for _, v := range Judge(rulesRun(t, nil, c.steps...), Options{Only: []string{"R1", "R2", "R3", "R5", "R7"}}).Verdicts {
				if v.Result == Invalid {
					failed, evidence = append(failed, v.Name), append(evidence, v.Evidence...)
				}
			}
			if got := strings.Join(failed, " "); got != c.want {
				t.Errorf("the failed checks are %q, want %q: %q", got, c.want, evidence)
			}
		})
	}
}

// A checkout that names a session without ending a lease does not count.
func TestRunWithoutAReplacementIsInconclusive(t *testing.T) {
	for _, ended := range [][]uint64{nil, {1}} {
		r := rulesRun(t, nil, checkoutCmd(1, "ann", 1), replacingAnn(checkoutCmd(2, "cid", 2), ended...))
		r.Require.Replacements = 1
		for _, lacks := range [][]string{CheckEnough(r).Evidence, r.LacksInLog()} {
			if got := strings.Contains(strings.Join(lacks, "\n"), "replaced a crashed session"); got != (ended == nil) {
				t.Errorf("with the ended leases %v, the run lacks %q", ended, lacks)
			}
		}
	}
}

// Session a holds seat 1. Session b sends a checkout for another pool, and then a status shows the seats in use.
func TestCheckoutFreesOnlyTheSeatsOfTheSessionsThatItReplaces(t *testing.T) {
	for _, c := range []struct {
		name, replaces string
		result         history.Result // empty if the checkout got no response
		used           int
		want           Result
	}{
		{"the seat is free", "a", history.Granted, 0, Valid},
		{"the seat is still in use", "a", history.Granted, 1, Invalid},
		{"another session was named", "z", history.Granted, 0, Invalid},
		{"a denial freed the seat", "a", "no_seats", 0, Valid},
		{"a refusal left the seat alone", "a", "no_feature", 1, Valid},
		{"an unanswered checkout freed the seat", "a", "", 0, Valid},
		{"an unanswered checkout had no effect", "a", "", 1, Valid},
	} {
		next := completedOp(10, 20, 1, history.FCheckout, "b", &history.Checkout{Items: []history.Item{{Feature: "other", Count: 1}},
			Replaces: []history.Crashed{{Session: c.replaces}}, Result: c.result, Replaced: c.result == history.Granted})
		if c.result == "" {
			next[1].Type, next[1].RaftIndex = history.Info, 0
		}
		look := &history.Status{Result: history.Done, Pools: []history.PoolUse{{Feature: "cad", Total: 3, InUse: c.used}}}
		ops := slices.Concat(completedOp(0, 3, 0, history.FCheckout, "a", grantOfSeatOne(1)), next, completedOp(30, 40, 2, history.FStatus, "", look))
		if got := searchWindow(t, ops, 2, 0); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
		if got := searchWindow(t, ops, 0, 0); c.want == Valid && got != Valid {
			t.Errorf("%s, with the checkout in the window: %s", c.name, got)
		}
	}
}
