package client

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/offline"
)

// Err returns nil while the lease is valid. Otherwise it returns an [*Error] whose Message tells the user why the seat was
// lost. Its Reason is that of [Lease.Reason], and Final is false while the session is [Lease.Reacquiring] the seats.
func (l *Lease) Err() error {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	if loss := l.loss(); loss != nil {
		return loss
	}
	return nil
}

// loss implements Err. The caller must hold mu.
func (l *Lease) loss() *Error {
	s, h := l.s, l.h
	if l.state(s.c.now()) != Lost {
		return nil
	}
	if l.closed || s.over != nil && s.over.Reason == Closed {
		return closedError("lease")
	}
	message := "the seat of " + h.feature + " was lost: " + s.causeOfLoss(h)
	if now := s.outlook(h); now != "" {
		message += "; " + now
	}
	return &Error{Reason: cmp.Or(h.reason, missedHeartbeat), Message: message, Final: !h.reacquiring}
}

// outlook says what keeps a lost lease from being valid now, or returns "". The caller must hold mu.
func (s *Session) outlook(h *leaseRecord) string {
	trouble := s.c.trouble.Load()
	switch {
	case trouble != nil && h.reacquiring:
		return "waiting to get it again, but " + *trouble
	case trouble != nil && h.awaitsHeartbeat():
		return *trouble
	case trouble == nil && h.position > 0:
		return fmt.Sprintf("waiting for a free seat, at position %d in the queue", h.position)
	case h.reacquiring:
		return "waiting to get it again"
	case h.denial != nil:
		return "it cannot be checked out again: " + h.denial.Message
	case h.idleFor > 0 && s.wantsBack(h):
		return "it will be checked out again when the user is active"
	}
	return ""
}

// Cause describes [Lease.Reason] in words, such as "an operator revoked it". It is empty while the lease is valid.
func (l *Lease) Cause() string {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	if l.state(l.s.c.now()) != Lost {
		return ""
	}
	return l.s.causeOfLoss(l.h)
}

var (
	missedHeartbeat = lease.Reason(lease.ReleasedMissedHeartbeat.String())
	idleTimeout     = lease.Reason(lease.ReleasedTimeout.String())
)

const notRenewed = "it was not renewed in time, because the program was suspended or could not reach the license server"

var causesOfLoss = map[string]string{
	lease.ReleasedNormal.String():     "the program released it",
	lease.ReleasedClientExit.String(): "the program closed its session",
	lease.ReleasedByAdmin.String():    "an operator revoked it",
	lease.ReleasedRequeued.String():   "an operator gave it to the queue",
	lease.ReleasedTimeout.String():    "the seat was idle for longer than the policy allows",
	lease.Borrowed.String():           "it was converted to a borrowed seat",
	string(lease.SessionUnknown):      "this program's session no longer exists on the license server",
	string(lease.Fenced):              "another instance of the program took it over, or the license server no longer has its lease",
	string(NotGenuine):                "the license server did not prove that the vendor licensed it",
	string(offline.Expired):           "its borrow period has expired, or it was returned",
	string(offline.Revoked):           "an operator revoked the borrowed seat",
	string(offline.ClockBack):         "this machine's clock was set back",
}

// causeOfLoss explains the reason code of a lost lease. Some codes have several causes. The caller must hold mu.
func (s *Session) causeOfLoss(h *leaseRecord) string {
	expires := h.license.endingAt(h.licenseEnd).Expires
	ranOut := h.local != nil && (h.lapsed || !h.belief.Ended())
	switch {
	case h.awaitsHeartbeat() && s.beatRefusal != nil:
		return "the license server refused to renew it: " + s.beatRefusal.Message
	case h.reason == "", h.reason == missedHeartbeat, h.lapsed && h.reason == lease.SessionUnknown:
		return notRenewed
	case h.reason == lease.LicenseExpired && !ranOut && (expires.IsZero() || time.Now().Before(expires)):
		return "its license was revoked, removed or reduced"
	case h.reason == lease.LicenseExpired:
		return "its license has expired"
	}
	return cmp.Or(causesOfLoss[string(h.reason)], strings.ReplaceAll(string(h.reason), "_", " "))
}
