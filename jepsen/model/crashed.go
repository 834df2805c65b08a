package model

import (
	"maps"
	"slices"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// checkoutAfterCrash validates a checkout that names crashed sessions. Its result does not list the leases that ended,
// so they are compared with its events.
func (h *House) checkoutAfterCrash(c *history.Command) {
	earlier := h.ended
	h.ended = map[uint64]string{}
	h.checkout(c)
	h.checkEnded(c.Ended())
	maps.Copy(h.ended, earlier)

	want := !slices.ContainsFunc(c.Replaces, func(x history.Crashed) bool { return h.stillOpen(x) != nil })
	if c.Result.Replaced != want {
		h.mismatch("the result has replaced=%t, want %t", c.Result.Replaced, want)
	}
}

// endCrashed ends the leases of the sessions that a checkout replaces, and closes those sessions.
func (h *House) endCrashed(c *history.Command, tenant string) {
	for _, x := range c.Replaces {
		s := h.stillOpen(x)
		if s == nil || s.id == c.Session || s.tenant != tenant {
			continue
		}
		for _, t := range s.held() {
			h.drop(t.id, "client_exit")
		}
		h.closeSession(s)
	}
}

// stillOpen returns a crashed session, or nil if it has ended or a later run has resumed it. The log has no secrets, so
// the model assumes that the checkout had the right one.
func (h *House) stillOpen(x history.Crashed) *session {
	if s := h.sessions[x.Session]; s != nil && h.barred(s, x.Incarnation) == "" {
		return s
	}
	return nil
}
