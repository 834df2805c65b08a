package proptest

import (
	"fmt"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"
	"time"
)

// A Property generates and checks one program for each seed.
type Property struct {
	Name string
	Run  func(*Run)
	// Seeds is the number of fixed seeds. With -short, a tenth of them run, but at least two.
	Seeds int
	// Cases must each be noted by some program of a full run. Otherwise the generator misses what it is meant to test.
	// Without MinCount, a full run continues with further seeds while a case is missing, up to a limit.
	Cases []string
	// MinCount, if set, is how often each case must be noted.
	MinCount int
	// Weight is the property's share of the time of a run on fresh seeds. The default is 1.
	Weight int
}

// A Failure is a program that violates an invariant or panics.
type Failure struct {
	Message   string
	Panicked  bool
	invariant string // equal for failures of the same kind
	program   program
	describe  func() string
}

// Try runs the program of one seed, and returns nil if it passes. It does not shrink the program.
func (p Property) Try(seed uint64) *Failure { return p.generate(seed, map[string]int{}) }

func (p Property) generate(seed uint64, cases map[string]int) *Failure {
	return p.execute(&Run{random: rand.New(rand.NewPCG(seed, 1)), script: program{{}}, cases: cases})
}

func (p Property) replay(script program) *Failure {
	return p.execute(&Run{script: script, cases: map[string]int{}})
}

func (p Property) execute(r *Run) (f *Failure) {
	defer func() {
		switch v := recover().(type) {
		case nil:
			return
		case violation:
			f = &Failure{Message: v.message, invariant: v.format}
		default:
			f = &Failure{Message: fmt.Sprintf("panic: %v\n%s", v, debug.Stack()), Panicked: true, invariant: "panic"}
		}
		f.program = r.made
		f.describe = r.describe
	}()
	r.made = program{{}}
	r.enter(0, r.script[0].choices)
	p.Run(r)
	return nil
}

// String returns what the program did, followed by the violation.
func (f *Failure) String() string {
	if f.describe == nil {
		return f.Message
	}
	return f.describe() + "\n" + f.Message
}

// Test runs each property as a subtest, with its fixed seeds. The command is the one that runs the package's
// tests, such as "make quick PKG=./lease". These environment variables change what runs:
//
//	SEATKEEPER_PROPERTY_SEEDS=n  n seeds of each property
//	SEATKEEPER_PROGRAMS_FOR=30m  fresh seeds; the time is divided among all properties by their weights
//	SEATKEEPER_PROGRAM=seed      only this seed, or the first seed of a longer run
//	SEATKEEPER_PROGRAM=0:3/1:4   a shrunk program, as a failure prints it
func Test(t *testing.T, command string, properties []Property) {
	s, err := readSettings(os.Getenv)
	if err != nil {
		t.Fatal(err)
	}
	if s.duration > 0 {
		fmt.Printf("running for %v from SEATKEEPER_PROGRAM=%d\n", s.duration, s.firstSeed)
	}
	total, weights := s.duration, 0
	for _, p := range properties {
		weights += max(1, p.Weight)
	}
	for _, p := range properties {
		s.duration = total / time.Duration(weights) * time.Duration(max(1, p.Weight))
		t.Run(p.Name, func(t *testing.T) {
			summary, err := p.search(s, fmt.Sprintf("%s RUN='^%s$'", command, strings.ReplaceAll(t.Name(), "/", "$/^")))
			if err != nil {
				t.Fatal(err)
			}
			t.Log(summary)
		})
	}
}

// search runs the programs that the settings select, and stops at the first failure. The command runs this property.
func (p Property) search(s settings, command string) (summary string, err error) {
	if s.script != nil {
		if f := p.replay(s.script); f != nil {
			return "", fmt.Errorf("the program fails:\n%v", f)
		}
		return "the program passes", nil
	}
	count := s.seeds
	if count == 0 && testing.Short() {
		count = max(2, p.Seeds/10)
	} else if count == 0 {
		count = p.Seeds
	}
	cases := map[string]int{}
	end := time.Now().Add(s.duration)
	n := 0
	lacksCases := func() bool { return n >= p.Seeds && len(p.missing(cases)) > 0 }
	for ; n < count || time.Now().Before(end) || p.MinCount == 0 && n < longestRun*p.Seeds && lacksCases(); n++ {
		seed := s.firstSeed + uint64(n)
		if f := p.generate(seed, cases); f != nil {
			if s.duration > 0 { // shrinking can outlast the test's timeout
				fmt.Printf("SEATKEEPER_PROGRAM=%d fails; shrinking it\n", seed)
			}
			return "", p.report(f, seed, command)
		}
	}
	if lacksCases() {
		return "", fmt.Errorf("%d programs did not cover all cases: %s", n, strings.Join(p.missing(cases), ", "))
	}
	return fmt.Sprintf("%d programs; cases: %v", n, cases), nil
}

// longestRun is the factor by which a full run may exceed its fixed seeds in order to cover all cases. Any change of a
// generator changes the program of every seed, so a rare case must not depend on the first seeds.
const longestRun = 5

// missing describes the cases that have not occurred often enough.
func (p Property) missing(cases map[string]int) (rare []string) {
	for _, name := range p.Cases {
		if cases[name] < max(1, p.MinCount) {
			rare = append(rare, fmt.Sprintf("%q occurred %d times", name, cases[name]))
		}
	}
	return rare
}

func (p Property) report(f *Failure, seed uint64, command string) error {
	shrunk := p.shrink(f)
	summary, _, _ := strings.Cut(shrunk.Message, "\n")
	return fmt.Errorf("seed %d: %s\nThe program was shrunk from %d steps to %d:\n%v\n\n"+
		"reproduce with: SEATKEEPER_PROGRAM=%d %s\n"+
		"run only the shrunk program with: SEATKEEPER_PROGRAM=%v %s",
		seed, summary, len(f.program)-1, len(shrunk.program)-1, shrunk, seed, command, shrunk.program, command)
}

// settings are the values of the environment variables that Test describes.
type settings struct {
	firstSeed uint64
	seeds     int // 0 selects the property's own number
	duration  time.Duration
	script    program
}

func readSettings(getenv func(string) string) (s settings, err error) {
	if text := getenv("SEATKEEPER_PROGRAMS_FOR"); text != "" {
		s.duration, err = time.ParseDuration(text)
		if err != nil {
			return s, fmt.Errorf("SEATKEEPER_PROGRAMS_FOR: %w", err)
		}
		s.firstSeed = uint64(time.Now().UnixNano())
		s.seeds = 1
	}
	if text := getenv("SEATKEEPER_PROGRAM"); text != "" {
		if strings.Contains(text, ":") {
			s.script, err = parseProgram(text)
		} else {
			s.firstSeed, err = strconv.ParseUint(text, 10, 64)
		}
		if err != nil {
			return s, fmt.Errorf("SEATKEEPER_PROGRAM: %w", err)
		}
		s.seeds = 1
	}
	if text := getenv("SEATKEEPER_PROPERTY_SEEDS"); text != "" {
		s.seeds, err = strconv.Atoi(text)
		if err != nil || s.seeds < 1 {
			return s, fmt.Errorf("SEATKEEPER_PROPERTY_SEEDS: %q is not a positive number", text)
		}
	}
	return s, nil
}
