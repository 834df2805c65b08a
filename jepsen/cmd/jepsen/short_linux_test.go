package main

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/jepsen/checker"
	"github.com/seatkeeper/seatkeeper/jepsen/nemesis"
)

func TestShortRunsCoverEveryKindOfFaultAcrossSeeds(t *testing.T) {
	if _, err := nemesis.Named(fixedFaults...); err != nil {
		t.Fatal(err)
	}
	seen := slices.Clone(fixedFaults)
	for seed := range uint64(100) {
		faults := rotatingFaults(seed)
		if len(faults) != rotatingCount || !slices.Equal(faults, rotatingFaults(seed)) {
			t.Fatalf("seed %d chose %v and then %v", seed, faults, rotatingFaults(seed))
		}
		seen = append(seen, faults...)
	}
	for _, f := range nemesis.All() {
		if !slices.Contains(seen, f.Name) {
			t.Errorf("100 seeds never chose %s", f.Name)
		}
	}
}

func TestOnlyAnInconclusiveShortRunIsRetried(t *testing.T) {
	const valid, invalid, inconclusive = checker.ExitValid, checker.ExitInvalid, checker.ExitNotConclusive
	for _, codes := range [][]int{
		{valid}, {invalid}, {inconclusive, valid}, {inconclusive, invalid},
		{inconclusive, inconclusive, inconclusive, valid}, {inconclusive, inconclusive, inconclusive, inconclusive},
	} {
		c, runs := &cli{out: io.Discard}, 0
		got := c.shortRuns(t.Context(), func(faults []string) int {
			want := fixedFaults
			if runs == 0 {
				want = slices.Concat(fixedFaults, rotatingFaults(c.seed))
			}
			if runs++; runs > len(codes) || !slices.Equal(faults, want) {
				t.Fatalf("%v: unexpected run %d with faults %v", codes, runs, faults)
			}
			return codes[runs-1]
		})
		if runs != len(codes) || got != codes[len(codes)-1] {
			t.Errorf("%v: exit code %d after %d runs", codes, got, runs)
		}
	}
}

func TestVerdictListsOnlyChecksThatDidNotPass(t *testing.T) {
	var out strings.Builder
	printVerdict(&out, &checker.Report{Result: checker.Invalid, Verdicts: []checker.Verdict{
		{Name: "C0", Title: "activity", Result: checker.Valid, Summary: "9 operations"},
		{Name: "C1", Title: "model", Result: checker.Invalid, Evidence: []string{"a", "b", "c", "d"}, Cases: 7},
		{Name: "C2", Title: "order", Result: checker.Unknown, Evidence: []string{"e"}, Cases: 1},
	}})
	const want = `Check C1 (model) failed:
    a
    b
    c
    and 4 more
Check C2 (order) is inconclusive:
    e
INVALID: 1 of 3 checks passed (9 operations)
`
	if out.String() != want {
		t.Errorf("got:\n%swant:\n%s", &out, want)
	}
}
