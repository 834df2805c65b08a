package main

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/offline"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

var (
	errSessionClosed = &client.Error{Reason: client.Closed, Message: "the session is closed, or was never opened"}
	errSeatClosed    = &client.Error{Reason: client.Closed, Message: "the seat is closed, or was never granted"}
	errPending       = &client.Error{Reason: lease.InQueue, Message: "the seat has not been granted yet"}
)

func invalid(format string, args ...any) error {
	return &client.Error{Reason: lease.Invalid, Message: fmt.Sprintf(format, args...)}
}

// The describe function converts an error to a reason code and a one-line message. Go's context errors are reworded,
// because they mean nothing to users of other languages.
func describe(err error) (reason, message string) {
	reason, message = cmp.Or(string(offline.CodeOf(err)), "system"), err.Error()
	if e, ok := errors.AsType[*client.Error](err); ok {
		reason, message = string(e.Reason), cmp.Or(e.Message, message)
		message = strings.NewReplacer("context deadline exceeded", "timed out", "context canceled", "cancelled").Replace(message)
	}
	return reason, strings.ReplaceAll(message, "\n", "; ")
}

var lossMessages = map[string]string{
	lease.ReleasedMissedHeartbeat.String(): "the license server could not be reached in time to renew it",
	lease.ReleasedByAdmin.String():         "an operator revoked it",
	string(lease.SessionUnknown):           "this program's session no longer exists on the license server",
	string(lease.Fenced):                   "another instance of the program took it over",
	string(offline.Expired):                "its borrow period has expired",
	string(offline.ClockBack):              "this machine's clock was set back",
}

// The loss function returns an error that explains why a lease is no longer valid.
func loss(l *client.Lease) error {
	// The lease may have become valid again since the caller checked, and then its reason is empty. Only a lease that
	// was lost to missed heartbeats can become valid again, so missed heartbeats are the default reason.
	reason := cmp.Or(string(l.Reason()), lease.ReleasedMissedHeartbeat.String())
	why := cmp.Or(lossMessages[reason], strings.ReplaceAll(reason, "_", " "))
	return &client.Error{Reason: lease.Reason(reason), Message: "the seat of " + l.Feature() + " was lost: " + why}
}
