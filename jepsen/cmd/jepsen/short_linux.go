package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/jepsen/checker"
	"github.com/seatkeeper/seatkeeper/jepsen/nemesis"
)

// fixedFaults are the faults that every short run injects. The list covers each category of fault.
var fixedFaults = []string{"kill", "partition-leader", "pause", "power-one-torn", "power-all", "full-disk",
	"clock-jump", "membership", "delay", "loss", "client-cut", "half-open"}

const (
	// rotatingCount is how many randomly chosen faults a short run injects in addition to fixedFaults. Each fault takes
	// about ten seconds.
	rotatingCount = 4
	// A busy machine can make a run inconclusive. fixedAttempts limits how often an inconclusive run is repeated with
	// only the faults in fixedFaults.
	fixedAttempts = 3
)

// rotatingFaults uses the seed to choose the additional faults of a short run. The chosen faults are returned in the
// same order as in a full run.
func rotatingFaults(seed uint64) []string {
	var others []string
	for _, f := range nemesis.All() {
		if !slices.Contains(fixedFaults, f.Name) {
			others = append(others, f.Name)
		}
	}
	rng := rand.New(rand.NewPCG(seed, 0))
	for len(others) > rotatingCount {
		i := rng.IntN(len(others))
		others = slices.Delete(others, i, i+1)
	}
	return others
}

// short implements the short run that CI uses.
func (c *cli) short(ctx context.Context) int {
	if err := c.ready(); err != nil {
		return c.fail("%v", err)
	}
	return c.shortRuns(ctx, func(faults []string) int {
		families, err := nemesis.Named(faults...)
		if err != nil {
			return c.fail("%v", err)
		}
		return c.run(ctx, 0, families, plain)
	})
}

// shortRuns injects the fixed faults and the faults chosen by the seed in one run. Some of the randomly chosen faults
// do not take effect on every machine. If the first run is inconclusive, shortRuns therefore repeats it with only the
// fixed faults. An invalid run is never repeated.
func (c *cli) shortRuns(ctx context.Context, run func(faults []string) int) int {
	rotating := rotatingFaults(c.seed)
	fmt.Fprintf(c.out, "Rotating faults: %s (to repeat: make jepsen-short SEED=%d)\n", strings.Join(rotating, ", "), c.seed)
	code := run(slices.Concat(fixedFaults, rotating))
	for attempt := 1; attempt <= fixedAttempts && code == checker.ExitNotConclusive && ctx.Err() == nil; attempt++ {
		fmt.Fprintf(c.out, "\nRetrying without the rotating faults (attempt %d of %d).\n", attempt, fixedAttempts)
		code = run(fixedFaults)
	}
	return code
}
