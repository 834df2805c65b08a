package invariants

import (
	"fmt"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
)

// A property generates one random program for each seed and checks it.
type property struct {
	name    string
	program func(*run)
	// seeds is the number of fixed seeds. With -short, a tenth of them run.
	seeds int
	// cases must each occur in some program. Otherwise the generator misses what it is meant to test.
	cases []string
}

var properties = []property{
	{"allocation", allocation, 400, allocationCases},
	{"forms", equivalentForms, 300, formCases},
	{"book-then-checkout", bookThenCheckout, 300, bookingCases},
	{"jobs", bookedJobs, 300, jobCases},
	{"borrowing", borrowing, 400, borrowCases},
	{"vendor-terms", vendorTerms, 300, termCases},
	{"lingering", lingering, 100, lingerCases},
	{"queue-order", queueOrder, 250, queueCases},
	{"queue-progress", queueProgress, 300, progressCases},
	{"fences", fences, 200, fenceCases},
	{"mixture", mixture, 100, mixtureCases},
	{"tenants", tenantIsolation, 50, tenantCases},
}

// TestProperties runs fixed seeds. These environment variables change what it runs:
//
//	SEATKEEPER_PROGRAMS_FOR=30m  fresh seeds; the time is divided equally among all properties
//	SEATKEEPER_PROGRAM=seed      only this seed, or the first seed of a timed run
//	SEATKEEPER_LOG_VERSION=4     the rules of an earlier log version
func TestProperties(t *testing.T) {
	version, _ := setting(t, "SEATKEEPER_LOG_VERSION", fsm.LatestVersion)
	first, chosen := setting(t, "SEATKEEPER_PROGRAM", 0)
	var duration time.Duration
	if s := os.Getenv("SEATKEEPER_PROGRAMS_FOR"); s != "" {
		var err error
		if duration, err = time.ParseDuration(s); err != nil {
			t.Fatal("SEATKEEPER_PROGRAMS_FOR: ", err)
		}
		if !chosen {
			first = uint64(time.Now().UnixNano())
		}
		fmt.Printf("running for %v from SEATKEEPER_PROGRAM=%d\n", duration, first)
	}
	for _, p := range properties {
		t.Run(p.name, func(t *testing.T) {
			count := p.seeds
			if chosen || duration > 0 {
				count = 1
			} else if testing.Short() {
				count /= 10
			}
			end := time.Now().Add(duration / time.Duration(len(properties)))
			seen, n := map[string]int{}, 0
			for ; n < count || time.Now().Before(end); n++ {
				seed := first + uint64(n)
				if failure := p.try(seed, uint32(version), seen); failure != "" {
					t.Fatalf("%s\nreproduce with: SEATKEEPER_PROGRAM=%d go test ./fsm/invariants -run TestProperties/%s", failure, seed, p.name)
				}
			}
			t.Logf("%d programs; cases: %v", n, seen)
			for _, name := range p.cases {
				if seen[name] == 0 && n >= p.seeds {
					t.Errorf("the case %q did not occur in %d programs", name, n)
				}
			}
		})
	}
}

// Each property must detect a fault that the rules of log version 4 are known to have.
func TestLogVersion4ViolatesEveryProperty(t *testing.T) {
	for _, p := range properties {
		failure := ""
		for seed := 0; seed < p.seeds && failure == ""; seed++ {
			failure = p.try(uint64(seed), 4, map[string]int{})
		}
		summary, _, _ := strings.Cut(failure, "\n")
		if failure == "" || strings.HasPrefix(failure, "panic") {
			t.Errorf("%s found no violation: %s", p.name, failure)
		}
		t.Logf("%s: %s", p.name, summary)
	}
}

func setting(t *testing.T, name string, fallback uint64) (value uint64, set bool) {
	s := os.Getenv(name)
	if s == "" {
		return fallback, false
	}
	value, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return value, true
}

// try runs one program. It returns the violation and the commands that led to it, or "".
func (p property) try(seed uint64, version uint32, seen map[string]int) (failure string) {
	r := &run{dice: newDice(seed), version: version, seen: seen}
	defer func() {
		switch v := recover().(type) {
		case nil:
			return
		case violation:
			failure = string(v)
		default:
			failure = fmt.Sprintf("panic: %v\n%s", v, debug.Stack())
		}
		for i, c := range r.clusters {
			failure += fmt.Sprintf("\ncluster %d:\n%s", i+1, c.history())
		}
	}()
	p.program(r)
	for _, c := range r.clusters {
		c.checkState()
	}
	return ""
}

// A run is the execution of one program.
type run struct {
	dice
	version  uint32
	seen     map[string]int
	clusters []*cluster
}

// note counts an interesting case if it occurred.
func (r *run) note(name string, occurred bool) {
	if occurred {
		r.seen[name]++
	}
}

type violation string

// require stops the program if an invariant does not hold.
func require(holds bool, format string, args ...any) {
	if !holds {
		panic(violation(fmt.Sprintf(format, args...)))
	}
}

// dice is the only source of randomness, so that a seed reproduces a program.
type dice struct{ *rand.Rand }

func newDice(seed uint64) dice { return dice{rand.New(rand.NewPCG(seed, 1))} }

func (d dice) oneIn(n int) bool { return d.IntN(n) == 0 }

func (d dice) between(low, high int) int { return low + d.IntN(high-low+1) }

func (d dice) seconds(low, high int) time.Duration {
	return time.Duration(d.between(low, high)) * time.Second
}

// pick returns a random element, or the zero value if there are none.
func pick[T any](d interface{ IntN(int) int }, list ...T) (element T) {
	if len(list) > 0 {
		element = list[d.IntN(len(list))]
	}
	return element
}
