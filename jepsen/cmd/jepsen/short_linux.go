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

// fixedFaults are part of every short run. They cover each category of fault.
var fixedFaults = []string{"kill", "partition-leader", "pause", "power-one-torn", "power-all", "full-disk",
	"clock-jump", "membership", "delay", "loss", "client-cut", "half-open"}

const (
	// rotatingCount is how many other faults a short run adds. Each costs about ten seconds.
	rotatingCount = 4
	// fixedAttempts limits the reruns that inject only the fixed set of faults. A busy machine can make a run
	// inconclusive.
	fixedAttempts = 3
)

// rotatingFaults chooses the extra faults that the seed adds to a short run. The faults keep the order of a
// full run.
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

// shortRuns injects the fixed faults and the faults chosen by the seed in one run. If that run is
// inconclusive, a run with only the fixed faults decides, because some other faults do not take effect on
// every machine. An invalid run is never repeated.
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
