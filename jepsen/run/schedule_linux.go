package run

import (
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/checker"
	"github.com/seatkeeper/seatkeeper/jepsen/workload"
)

// schedule holds the minimum durations of the phases without faults. They depend on neither the seed nor the faults.
type schedule struct {
	// warm is how long the workload runs before the first fault.
	warm time.Duration
	// healed is how long the workload continues after the last fault. Check C11 needs a write at each end of the
	// interval that it measures, and only this phase is certain to have both writes and no fault.
	healed time.Duration
	// quiet is how long clients request no new leases, so that all abandoned leases expire before check C5 counts them.
	quiet time.Duration
}

func scheduleFor(limits checker.Limits) schedule {
	const slack = time.Second
	return schedule{
		warm:   5 * time.Second,
		healed: limits.TimeToMeasureRate() + 2*workload.MaxPause,
		quiet:  limits.TimeToReclaim(maxTerm) + slack,
	}
}
