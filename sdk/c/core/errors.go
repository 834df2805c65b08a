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

// shorten removes the middle of a message that has more than limit bytes. It keeps the end, which can hold the machine's
// code.
func shorten(message string, limit int) string {
	const gap = " ... "
	if len(message) <= limit {
		return message
	}
	half := (limit - len(gap)) / 2
	return message[:half] + gap + message[len(message)-half:]
}
