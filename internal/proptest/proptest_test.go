package proptest

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// faultyStack has a bug: it fails when a value of at least 40 is popped while two other values are on the stack.
var faultyStack = Property{Seeds: 20, Run: func(r *Run) {
	var stack []int
	var history []string
	r.DescribeWith(func() string { return strings.Join(history, ", ") })
	for range r.Steps(200) {
		if len(stack) == 0 || !r.OneIn(3) {
			stack = append(stack, r.IntN(100))
			history = append(history, fmt.Sprint("push ", stack[len(stack)-1]))
			continue
		}
		top := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		history = append(history, "pop")
		Require(top < 40 || len(stack) < 2, "popped %d", top)
	}
}}

func TestShrinkingFindsTheSmallestProgram(t *testing.T) {
	for seed := range uint64(20) {
		got := faultyStack.shrink(faultyStack.Try(seed)).String()
		if want := "push 0, push 0, push 40, pop\npopped 40"; got != want {
			t.Errorf("seed %d was shrunk to %q, want %q", seed, got, want)
		}
	}
}

func TestShrunkProgramViolatesTheSameInvariantAsTheOriginal(t *testing.T) {
	p := Property{Run: func(r *Run) {
		steps := 0
		for range r.Steps(50) {
			steps++
		}
		Require(steps >= 7, "too few steps")
		Require(false, "failed after %d steps", steps)
	}}
	if got := p.shrink(p.Try(0)).Message; got != "failed after 7 steps" {
		t.Errorf("the shrunk program gives %q", got)
	}
}

func TestShrinkingSimplifiesTheSetupAndEveryLoop(t *testing.T) {
	p := Property{Run: func(r *Run) {
		size, first, second := r.Between(1, 1000), 0, 0
		for range r.Steps(30) {
			first++
		}
		for range r.Steps(30) {
			second++
		}
		Require(size < 5 || first < 2 || second < 3, "size %d, steps %d and %d", size, first, second)
	}}
	if got := p.shrink(p.Try(0)).Message; got != "size 5, steps 2 and 3" {
		t.Errorf("the shrunk program gives %q", got)
	}
}

func TestShrinkingRemovesElementsOfAList(t *testing.T) {
	p := Property{Run: func(r *Run) {
		var list [][2]int
		for range r.IntN(10) {
			list = append(list, [2]int{r.IntN(10), r.IntN(10)})
		}
		Require(!slices.Contains(list, [2]int{7, 3}), "%v", list)
	}}
	f := p.replay(program{{choices: []int{4, 1, 2, 5, 5, 7, 3, 9, 9}}})
	if got := p.shrink(f).Message; got != "[[7 3]]" {
		t.Errorf("the list was shrunk to %s", got)
	}
}

func TestShrinkingRemovesIrrelevantStepsBetweenTwoDependentSteps(t *testing.T) {
	p := Property{Run: func(r *Run) {
		var sent []int
		for range r.Steps(100) {
			value, age := r.IntN(10), r.IntN(50)
			Require(value != 8 || age >= len(sent) || sent[len(sent)-1-age] != 9, "%v", sent)
			sent = append(sent, value)
		}
	}}
	script, err := parseProgram("0:/1:9/1:/1:/1:/1:8,3")
	if err != nil {
		t.Fatal(err)
	}
	if got := p.shrink(p.replay(script)).Message; got != "[9]" {
		t.Errorf("the earlier steps were shrunk to %s", got)
	}
}

func TestAProgramThatPanicsIsShrunk(t *testing.T) {
	p := Property{Run: func(r *Run) {
		var list [3]int
		for i := range r.Steps(50) {
			list[i] = r.IntN(9)
		}
	}}
	f := p.shrink(p.Try(0))
	if !f.Panicked || !strings.Contains(f.Message, "index out of range") || f.program.String() != "0:/1:/1:/1:/1:" {
		t.Errorf("the program %v gives %v", f.program, f)
	}
}

func TestShrinkingStopsAtItsBudget(t *testing.T) {
	runs := 0
	p := Property{Run: func(r *Run) {
		runs++
		sum := 0
		for range r.Steps(5000) {
			sum += 1 + r.IntN(1000)
		}
		Require(sum < 2_000_000, "the sum is too large")
	}}
	p.shrink(p.Try(0))
	if runs > 100 {
		t.Errorf("a program of 5,000 steps was run %d times", runs)
	}
}

func TestAFailureThatDoesNotRecurIsReportedUnshrunk(t *testing.T) {
	first := true
	p := Property{Run: func(r *Run) {
		fails := first
		first = false
		for range r.Steps(5) {
			r.IntN(10)
		}
		Require(!fails, "failed once")
	}}
	if f := p.Try(0); p.shrink(f) != f {
		t.Error("the failure was replaced by a program that passes")
	}
}

func TestCommandsPrintedInAFailureReportReproduceTheFailure(t *testing.T) {
	_, report := faultyStack.search(settings{firstSeed: 7}, "go test")
	if report == nil {
		t.Fatal("the bug was not found")
	}
	values := regexp.MustCompile(`SEATKEEPER_PROGRAM=(\S+) go test`).FindAllStringSubmatch(report.Error(), -1)
	if len(values) != 2 {
		t.Fatalf("the report does not have two commands:\n%v", report)
	}
	for _, value := range values {
		s, err := readSettings(environment{"SEATKEEPER_PROGRAM": value[1]}.get)
		if err != nil {
			t.Fatal(err)
		}
		_, err = faultyStack.search(s, "go test")
		if err == nil || !strings.Contains(err.Error(), "push 0, push 0, push 40, pop\npopped 40") {
			t.Errorf("%s gives: %v", value[0], err)
		}
	}
}

func TestAGeneratedProgramSurvivesPrintingAndParsing(t *testing.T) {
	p := program{{0, []int{0, 0, 0, 7, 1}}, {1, []int{}}, {2, []int{4, 0, 9}}}
	parsed, err := parseProgram(p.String())
	if p.String() != "0:z3,7,1/1:/2:4,z1,9" || err != nil || !reflect.DeepEqual(parsed, p) {
		t.Errorf("%v is parsed as %#v, with the error %v", p, parsed, err)
	}
}

type environment map[string]string

func (e environment) get(name string) string { return e[name] }

func TestInvalidSettingsAreRefused(t *testing.T) {
	for name, values := range map[string][]string{
		"SEATKEEPER_PROGRAM":        {"x", "-1", "1:2", "0:1/0:2", "0:1//1:2", "0:-1"},
		"SEATKEEPER_PROGRAMS_FOR":   {"5"},
		"SEATKEEPER_PROPERTY_SEEDS": {"0", "many"},
	} {
		for _, value := range values {
			_, err := readSettings(environment{name: value}.get)
			if err == nil || !strings.HasPrefix(err.Error(), name+":") {
				t.Errorf("%s=%s gives the error %v", name, value, err)
			}
		}
	}
}

func TestPropertyFailsIfARequiredScenarioIsGeneratedTooRarely(t *testing.T) {
	p := Property{Seeds: 3, Cases: []string{"often", "seldom"}, MinCount: 4, Run: func(r *Run) {
		r.Note("often", true)
		r.Note("often", true)
		r.Note("seldom", true)
		r.Note("seldom", false)
	}}
	_, err := p.search(settings{seeds: 3}, "")
	if err == nil || !strings.HasSuffix(err.Error(), `cases: "seldom" occurred 3 times`) {
		t.Errorf("a full run gives the error %v", err)
	}
	_, err = p.search(settings{seeds: 2}, "")
	if err != nil {
		t.Errorf("a partial run gives the error %v", err)
	}
}

func TestRepeatGivesEachCallTheSameRandomValues(t *testing.T) {
	p := Property{Run: func(r *Run) {
		for range r.Steps(20) {
			var got [2][2]int
			r.Repeat(2, func(i int) { got[i] = [2]int{r.IntN(1000), r.Weighted([]int{1, 0, 3})} })
			Require(got[0] == got[1] && got[0][1] != 1, "the choices are %v", got)
		}
	}}
	if f := p.Try(0); f != nil {
		t.Error(f)
	}
}

func TestFormatOmitsZeroFields(t *testing.T) {
	type item struct {
		Name  string
		Count int
	}
	type request struct {
		Items        []item
		First, Other *item
		Wait         time.Duration
		Key          [32]byte
		Urgent       bool
	}
	value := request{Items: []item{{Name: "cad"}, {}}, First: &item{Count: 2}, Wait: time.Minute, Key: [32]byte{1}, Urgent: true}
	got := Format(value, func(part any) string {
		if part == true {
			return "yes"
		}
		return ""
	})
	if want := "request{Items:[{Name:cad} {}] First:{Count:2} Wait:1m0s Key:0x01 Urgent:yes}"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
