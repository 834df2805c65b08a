package model

import (
	"testing"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// Ann and Bob hold the two seats, and Carl checks out when both leases have expired.
func TestCheckoutMustReclaimTheLeaseThatExpiredFirst(t *testing.T) {
	for _, c := range []struct {
		name           string
		annRenews      bool // if true, both leases expire at the same time; otherwise Ann's expires first
		reclaimed      uint64
		seat           int
		wantMismatches bool
	}{
		{"the first of a tie", true, 11, 1, false},
		{"the second of a tie", true, 12, 2, false},
		{"the lease that expired later", false, 12, 2, true},
	} {
		all := baseLog()
		entries := append(all[:3:3], all[4])
		if c.annRenews {
			entries = all[:5:5]
		}
		carl := all[8]
		carl.StampNS, carl.NowNS = 11*second, 11*second
		carl.Ended = []history.AuditEnded{{ID: c.reclaimed, Reason: "missed_heartbeat"}}
		checkout := &carl.Commands[0]
		checkout.Seq, checkout.Events = 1, []history.AuditEvent{{Kind: history.EventEnded, ID: c.reclaimed}}
		checkout.Result.Leases[0].Seats, checkout.Result.Leases[0].DeadlineNS = []int{c.seat}, 15*second

		h := New()
		var problems []Problem
		for _, e := range append(entries, carl) {
			problems = append(problems, h.Apply(&e)...)
		}
		if len(problems) > 0 != c.wantMismatches {
			t.Errorf("%s: %v", c.name, problems)
		}
	}
}
