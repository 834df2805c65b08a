package apierror

import (
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
)

// details tells apart the unrelated causes of one reason. They are recognized by their messages, because the ledger stores
// refusals to repeat them later, and a stored refusal of an earlier log version cannot gain a field.
var details = []struct {
	reason         lease.Reason
	phrase, detail string
}{
	{lease.Overloaded, "; checkouts resume in ", "restore_fence"},
	{lease.Overloaded, "; bookings resume in ", "restore_fence"},
	{lease.Overloaded, "until disk space is freed", "disk_full"},
	{lease.NoSeats, " has no current report ", "stale_mirror"},
	{lease.NoSeats, "removed this request from the queue", "wait_canceled"},
	{lease.Fenced, " is borrowed and may be in use offline", "borrowed"},
}

// DetailOf returns the machine-readable cause of a refusal, or nil if the reason has its usual cause.
func DetailOf(r *lease.Refusal) *string {
	for _, d := range details {
		if d.reason == r.Reason && strings.Contains(r.Message, d.phrase) {
			return new(d.detail)
		}
	}
	return nil
}

// RuleOf describes the policy rule that caused a refusal, or returns nil if no rule did.
func RuleOf(r *lease.Refusal) *string {
	if r.Rule == nil {
		return nil
	}
	return new(r.Rule.Explain())
}
