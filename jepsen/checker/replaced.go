package checker

import (
	"maps"
	"slices"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
	"github.com/seatkeeper/seatkeeper/jepsen/model"
)

// CheckReplaced implements check R7, on checkouts that replace crashed sessions. Such a checkout must close those
// sessions and end their queue entries and leases, except for borrowed leases. A lingering lease has not ended. The
// checkout must end no valid lease of another session. CheckQueue and CheckPolicy check the grants that follow.
func CheckReplaced(r *Run) Verdict {
	vb := newVerdictBuilder("R7", "a checkout ends exactly the sessions that it replaces")
	closed := map[string]bool{}
	var acc *model.Account
	acc = r.newAccount(model.Hooks{
		Ask: func(c *history.Command) {
			if closed[c.Session] && (c.Result.Reason == "" || c.Result.Place != nil) && (c.Kind == history.KindCheckout || c.Kind == history.KindRenew) {
				vb.violation("entry %d: session %s was replaced, but its %s is accepted", acc.At.Index, c.Session, c.Kind)
			}
		},
		Ended: func(p *model.Lease, c *history.Command) {
			switch {
			case acc.Replaces(c, p.Session):
				closed[p.Session] = true
				vb.checked++
			case len(c.Replaces) > 0 && acc.Renewed(p):
				vb.violation("entry %d: lease %d of %s ends, although the checkout does not replace its session", acc.At.Index, p.ID, p.User)
			}
		},
		After: func(c *history.Command) {
			if len(c.Replaces) == 0 {
				return
			}
			for _, id := range slices.Sorted(maps.Keys(acc.Leases)) {
				if p := acc.Leases[id]; acc.Replaces(c, p.Session) && (p.Kind == model.Ordinary || p.Kind == model.Offered) {
					vb.violation("entry %d: lease %d of %s is still in use, although its session was replaced", acc.At.Index, p.ID, p.User)
				}
			}
			for _, x := range acc.Queue() {
				if acc.Replaces(c, x.Session) {
					vb.violation("entry %d: %s (ticket %d) still waits, although its session was replaced", acc.At.Index, x.User, x.Ticket)
				}
			}
		},
	})
	r.follow(acc, vb)
	return vb.done("%d leases of replaced sessions ended", vb.checked)
}

// replacedBy returns the leases that a command ended by replacing their sessions, according to the log.
func replacedBy(c *history.Command) []history.AuditEnded {
	if len(c.Replaces) == 0 {
		return nil
	}
	return slices.DeleteFunc(c.Ended(), func(x history.AuditEnded) bool { return x.Reason != "client_exit" })
}

// replacements counts the checkouts that ended a lease of a crashed session.
func (r *Run) replacements() (n int) {
	for _, e := range r.log.Entries {
		for i := range e.Commands {
			if len(replacedBy(&e.Commands[i])) > 0 {
				n++
			}
		}
	}
	return n
}
