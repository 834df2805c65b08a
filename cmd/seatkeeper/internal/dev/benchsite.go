package dev

import (
	"runtime"
	"runtime/debug"
	"time"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/bench"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

func benchSiteCommand(a *cli.App, f *benchFlags) *cobra.Command {
	var b bench.Site
	cmd := &cobra.Command{
		Use:   "site",
		Short: "Measure the heartbeats of a large site with distant nodes",
		Long: `Send the heartbeats of a large site to a cluster with TLS, access tokens, default
settings and a delay between the nodes. Each heartbeat is a separate call. The calls
arrive at random times and do not wait for each other (open loop).

The command first measures each rate in --steps. One tenant then sends --rate heartbeats
per second for --sessions sessions, while a second, small tenant is also active. In the
middle of that run, a follower is frozen with SIGSTOP. The default rate is that of
100,000 programs with the default lease profile.

The command exits with 1 if a request was refused or failed, or if a lease expired.`,
		Example:     `  seatkeeper bench site --sessions 20000 --rate 560 --duration 1m --freeze 10s`,
		Annotations: cli.Traits(cli.OwnTimeouts),
		Args:        cobra.NoArgs,
	}
	p := cmd.Flags()
	p.IntVar(&b.Sessions, "sessions", 100_000, "number of sessions of the large tenant")
	p.Float64Var(&b.Rate, "rate", 2800, "heartbeats per second of the large tenant")
	p.DurationVar(&b.Duration, "duration", 5*time.Minute, "measurement time with both tenants")
	p.DurationVar(&b.RoundTrip, "round-trip", 50*time.Millisecond, "round-trip time between the nodes")
	p.DurationVar(&b.Freeze, "freeze", time.Minute, "time for which a follower is frozen; 0 freezes none (Linux only)")
	steps := p.IntSlice("steps", []int{140}, "further heartbeat rates to measure, without the second tenant")
	p.DurationVar(&b.StepDuration, "step-duration", 15*time.Second, "measurement time for each of those rates")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		for _, rate := range *steps {
			b.Steps = append(b.Steps, float64(rate))
		}
		if err := b.Validate(); err != nil {
			return cli.Usagef("%w", err)
		}
		if b.Freeze > 0 && (f.nodes < 3 || runtime.GOOS != "linux") {
			return cli.Usagef("freezing a follower needs Linux and at least 3 nodes; raise --nodes or use --freeze 0")
		}
		// Frequent garbage collections of the sessions would take CPU time from the cluster.
		debug.SetGCPercent(400)
		return measure(a, cmd, *f, benchNeeds{seats: b.Sessions, tenants: 2, own: true, secure: true, delayed: true, verdict: bench.SiteFailure}, b)
	}
	return cmd
}
