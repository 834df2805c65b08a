package lease

import "testing"

// Reads run under a shared lock, and would update the claims if a command had left them outdated.
func TestCheckFindsClaimsThatACommandLeftOutdated(t *testing.T) {
	ld := ledgerWithPin(t, Pin{Kind: PinBorrowed, End: 1})
	mustBeConsistent(t, ld)
	ld.queue.changed = []sessionSlot{1}
	if ld.Check() == nil {
		t.Error("Check accepts outdated claims")
	}
}
