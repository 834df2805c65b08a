// Package proptest runs property-based tests and shrinks the programs that fail.
//
// A property is a function that makes random choices, acts on them and checks the results. A program is the
// list of choices that one run has made, grouped into steps. Any list of numbers is a valid program, because a
// choice that is missing counts as 0 and one that is too large wraps around. A failing program can therefore be
// shrunk by removing steps and lowering choices, without any help from the property.
//
// To get short failures, write the main loop with [Run.Steps], and list the simplest alternative first.
package proptest

import (
	"fmt"
	"iter"
	"math/rand/v2"
	"time"
)

// A Run is one execution of a property. It must be the property's only source of randomness.
type Run struct {
	random *rand.Rand // nil if the run replays a script
	script program
	made   program // the choices so far

	loops    int   // the number of calls of Steps so far
	step     int   // the index of the current step in made
	scripted []int // the script's choices for the current step
	position int   // of the next choice within the current step

	cases    map[string]int
	describe func() string
}

// choose returns the next choice, which is less than n. It calls draw only if the choice is not known yet.
func (r *Run) choose(n int, draw func() int) int {
	s := &r.made[r.step]
	position := r.position
	r.position++
	if position < len(s.choices) { // see Repeat
		return s.choices[position] % n
	}
	choice := 0
	if r.random != nil {
		choice = draw()
	} else if position < len(r.scripted) {
		choice = r.scripted[position] % n
	}
	s.choices = append(s.choices, choice)
	return choice
}

// IntN returns a number from 0 to n-1.
func (r *Run) IntN(n int) int {
	return r.choose(n, func() int { return r.random.IntN(n) })
}

// OneIn returns true with a probability of 1/n. It shrinks to false.
func (r *Run) OneIn(n int) bool {
	return r.choose(2, func() int {
		if r.random.IntN(n) == 0 {
			return 1
		}
		return 0
	}) == 1
}

// Between returns a number from low to high, inclusive.
func (r *Run) Between(low, high int) int { return low + r.IntN(high-low+1) }

// Seconds returns a whole number of seconds from low to high, inclusive.
func (r *Run) Seconds(low, high int) time.Duration {
	return time.Duration(r.Between(low, high)) * time.Second
}

// Weighted returns an index with a probability that is proportional to its weight. A shrunk program may choose
// any index, even one whose weight is 0.
func (r *Run) Weighted(weights []int) int {
	return r.choose(len(weights), func() int {
		sum := 0
		for _, weight := range weights {
			sum += weight
		}
		index := 0
		for left := r.random.IntN(sum); left >= weights[index]; index++ {
			left -= weights[index]
		}
		return index
	})
}

// Pick returns a random element, or the zero value if there are none.
func Pick[T any](r interface{ IntN(int) int }, list ...T) (element T) {
	if len(list) > 0 {
		element = list[r.IntN(len(list))]
	}
	return element
}

// Steps is a loop that counts from 0 to n-1. Each iteration is a step that shrinking may remove, so the property
// must hold for any number of iterations. Such loops can follow each other, but cannot be nested.
func (r *Run) Steps(n int) iter.Seq[int] {
	return func(yield func(int) bool) {
		if r.step != 0 {
			panic("proptest: nested calls of Steps")
		}
		r.loops++
		steps := make([][]int, n)
		if r.random == nil {
			steps = r.script.stepsOf(r.loops)
		}
		for i, choices := range steps[:min(n, len(steps))] {
			r.made = append(r.made, step{loop: r.loops})
			r.enter(len(r.made)-1, choices)
			if !yield(i) {
				break
			}
		}
		r.enter(0, r.script[0].choices)
	}
}

func (r *Run) enter(step int, scripted []int) {
	r.step = step
	r.scripted = scripted
	r.position = len(r.made[step].choices)
}

// Repeat calls a function n times, and gives each call the same choices.
func (r *Run) Repeat(n int, f func(i int)) {
	start := r.position
	for i := range n {
		r.position = start
		f(i)
	}
	r.position = len(r.made[r.step].choices)
}

// Note counts a case if it occurred. See [Property.Cases].
func (r *Run) Note(name string, occurred bool) {
	if occurred {
		r.cases[name]++
	}
}

// DescribeWith sets the function that lists what the run has done. It is called only to report a failure.
func (r *Run) DescribeWith(describe func() string) { r.describe = describe }

// A violation is the panic value of Require.
type violation struct{ format, message string }

// Require stops the run if an invariant does not hold. The format identifies the invariant: a shrunk program
// fails with the same format as the original one.
func Require(holds bool, format string, args ...any) {
	if !holds {
		panic(violation{format, fmt.Sprintf(format, args...)})
	}
}
