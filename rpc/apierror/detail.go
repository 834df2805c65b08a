package apierror

import "github.com/seatkeeper/seatkeeper/lease"

// DetailOf returns the machine-readable cause of a refusal, or nil if the reason has its usual cause.
func DetailOf(r *lease.Refusal) *string {
	if r.Detail == "" {
		return nil
	}
	return new(r.Detail)
}

// RuleOf describes the policy rule that caused a refusal, or returns nil if no rule did.
func RuleOf(r *lease.Refusal) *string {
	if r.Rule == nil {
		return nil
	}
	return new(r.Rule.Explain())
}
