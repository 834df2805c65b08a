package seats

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/offline"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// leaseChanged reports that a seat is lost or restored while the command is running. With --on-lost=term, losing a seat also
// terminates the command. If the job has just been resumed after a suspension, leaseChanged first makes one attempt to take
// the seat again.
func (h *heldSeats) leaseChanged(c client.Change) {
	l := c.Lease
	id, borrowed := l.ID(), l.Borrowed() != nil
	if c.Reacquiring && string(c.Reason) == lease.ReleasedTimeout.String() {
		h.wantedBack.Store(id, true)
	}
	select {
	case h.changed <- struct{}{}:
	default:
	}

	switch {
	case c.Replaces != 0 && borrowed, c.From != client.Lost && c.To == client.Lost && !borrowed && h.spec.OnLost == termOnLoss && h.takeBorrowed(l):
		h.user.tell(routine, fmt.Sprintf("continuing with a seat of %s that is borrowed until %s", l.Feature(), borrowedUntil([]*client.Lease{l}).Local().Format(time.DateTime)))
	case c.Replaces != 0:
		h.reportChange(routine, fmt.Sprintf("checked out a seat of %s again (lease %d)", l.Feature(), id))
	case c.From == client.Lost && c.To == client.Lost:
		if loss, ok := errors.AsType[*client.Error](l.Err()); ok && loss.Final && loss.Reason != client.Closed && !wasReleased(loss) {
			h.user.tell(urgent, loss.Message)
		}
	case c.To == client.Lost && (borrowed || h.spec.OnLost == termOnLoss && h.suspensions.justResumed()) && retake(l):
		if !borrowed && l.ID() != id {
			h.reportChange(routine, fmt.Sprintf("lease %d had ended; checked out a seat of %s again (lease %d)", id, l.Feature(), l.ID()))
		}
	case c.To == client.Lost:
		h.reportChange(urgent, fmt.Sprintf("lost the seat of %s (lease %d): %s", l.Feature(), id, lostText(c, h.spec.OnLost)))
		if h.spec.OnLost == termOnLoss {
			h.giveUp()
		}
	case c.From == client.Lost:
		h.reportChange(routine, fmt.Sprintf("the seat of %s (lease %d) is valid again", l.Feature(), id))
	}
}

// checkAfterSuspension sends a heartbeat, because a scheduler may have requeued the seats of the job that it now continues. All
// processes of a job get SIGCONT, and an outer "run" sends it several times a second, so one heartbeat serves for a moment.
func (h *heldSeats) checkAfterSuspension() {
	if time.Since(h.checkedAt) < checkSeatsEvery {
		return
	}
	h.checkedAt = time.Now()
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), retakeTimeout)
		defer cancel()
		_ = h.session.Renew(ctx) // after a failure, the session retries by itself
	}()
}

// reportChange reports the change of one lease. A pauser tells the user what follows from it, so only a log gets the details then.
func (h *heldSeats) reportChange(level urgency, text string) {
	if h.spec.OnLost == pauseOnLoss {
		h.user.log(text)
	} else {
		h.user.tell(level, text)
	}
}

// inGrace returns the feature whose grace period ends first, and the time until then. The feature is empty if no lease is in its
// grace period.
func (h *heldSeats) inGrace() (feature string, left time.Duration) {
	for _, l := range h.leases {
		if l.State() == client.Expiring && (feature == "" || l.Remaining() < left) {
			feature, left = l.Feature(), l.Remaining()
		}
	}
	return feature, left
}

// reacquireTogether waits for all seats at once, so that a paused command does not hold some of them while it waits for others.
func (h *heldSeats) reacquireTogether(ctx context.Context) {
	if len(h.leases) > 1 {
		h.session.ReacquireTogether(ctx, h.leases...)
	}
}

// missing returns the loss of a seat that the command needs, or nil. It prefers a permanent loss. A seat that was
// reclaimed as idle is not needed until the user is active again, which a paused command could not report.
func (h *heldSeats) missing() (worst *client.Error) {
	for _, l := range h.leases {
		loss, lost := errors.AsType[*client.Error](l.Err())
		if !lost {
			continue
		}
		_, wanted := h.wantedBack.Load(l.ID())
		idle := string(loss.Reason) == lease.ReleasedTimeout.String() && h.spec.IdleFile != "" && !wanted
		if !idle && (worst == nil || wasReleased(worst) || isPermanent(loss)) {
			worst = loss
		}
	}
	return worst
}

// wasReleased reports whether a seat was released during a pause, only because another one was lost.
func wasReleased(loss *client.Error) bool {
	return string(loss.Reason) == lease.ReleasedNormal.String()
}

// isPermanent reports whether a seat will never come back, because an operator revoked it or another run took it over.
func isPermanent(loss *client.Error) bool {
	return loss.Final && (string(loss.Reason) == lease.ReleasedByAdmin.String() || loss.Reason == lease.Reason(offline.Revoked) || loss.Reason == lease.Fenced)
}

// giveUp asks the supervisor to terminate the command, once.
func (h *heldSeats) giveUp() {
	if !h.gaveUp.Swap(true) {
		h.lost <- struct{}{}
	}
}

// takeBorrowed replaces a lost seat with one that the user has borrowed meanwhile, and reports whether it succeeded.
func (h *heldSeats) takeBorrowed(l *client.Lease) bool {
	who := client.Here(h.spec.InstanceID)
	who.User = userOrLogin(h.spec.Principal.User)
	who.Host = h.spec.Principal.Host
	seat, err := client.FindBorrowed(h.spec.BorrowFolder, client.Item{Feature: l.Feature(), Count: l.Count()}, who)
	if err != nil {
		return false // waiting for the cluster would let the command run without a seat
	}
	seat.Release()
	ctx, cancel := context.WithTimeout(context.Background(), retakeTimeout)
	defer cancel()
	return l.Retake(ctx) == nil && l.Borrowed() != nil
}

// retake briefly tries to get a lost seat again, and reports whether it succeeded. It does not undo a revocation by an
// operator or the idle timeout.
func retake(l *client.Lease) bool {
	ctx, cancel := context.WithTimeout(context.Background(), retakeTimeout)
	defer cancel()
	if string(l.Reason()) == lease.ReleasedMissedHeartbeat.String() {
		_ = l.Session().Renew(ctx) // the local clock may be the only source of that reason, so ask the cluster
	}
	return l.Reason() != lease.Reason(offline.Revoked) && l.Retake(ctx) == nil
}

func lostText(c client.Change, onLost string) string {
	why := string(cmp.Or(c.Lease.Reason(), c.Reason))
	if cause := c.Lease.Cause(); cause != "" {
		why += " (" + cause + ")"
	}
	switch onLost {
	case termOnLoss:
		return why + "; sending SIGTERM to the command"
	case warnOnLoss:
		return why + "; the command keeps running (--on-lost=warn)"
	}
	return why
}
