package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"text/tabwriter"

	"github.com/seatkeeper/seatkeeper/bench/load"
)

// compareBuilds runs one benchmark alternately with two builds of Seatkeeper.
func compareBuilds(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet("builds", flag.ContinueOnError)
	rounds := flags.Int("rounds", 6, "number of times to measure each build")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if flags.NArg() < 3 || *rounds < 1 {
		return errors.New("usage: peers builds [-rounds N] BEFORE AFTER BENCHMARK [benchmark flags]")
	}
	c := &comparison{results: &results{}}
	order := []string{flags.Arg(0), flags.Arg(1)}
	for range *rounds {
		round := map[string]*load.Report{}
		for _, binary := range order {
			report, err := c.measure(ctx, slices.Concat([]string{binary, "bench", "-o", "json"}, flags.Args()[2:]))
			if err != nil {
				return err
			}
			round[binary] = report
		}
		c.results.Rounds = append(c.results.Rounds, round)
		slices.Reverse(order)
	}
	return printChanges(os.Stdout, c.results, flags.Arg(0), flags.Arg(1))
}

// printChanges prints each result of the second build, divided by the same result of the first build.
func printChanges(w io.Writer, r *results, before, after string) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "AFTER / BEFORE\tRATE OR VALUE\tP50\tP99")
	for _, row := range r.Rounds[0][before].Rows {
		change := func(f field) spread {
			return over(r.of(series{run: after, row: row.Name}, row.Clients, f), r.of(series{run: before, row: row.Name}, row.Clients, f))
		}
		fmt.Fprintf(t, "%s, %s\t%s\t%s\t%s\n", row.Name, count(row.Clients), change(perSecond), change(p50), change(p99))
	}
	for _, v := range r.Rounds[0][before].Values {
		fmt.Fprintf(t, "%s\t%s\n", v.Name, over(r.value(after, v.Name), r.value(before, v.Name)))
	}
	return t.Flush()
}
