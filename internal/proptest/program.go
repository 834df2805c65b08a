package proptest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// A program lists the choices of one run. Its first element has the choices that were made outside any loop.
type program []step

// A step has the choices of one iteration of a loop.
type step struct {
	loop    int // counts the calls of Run.Steps, starting at 1
	choices []int
}

func (p program) stepsOf(loop int) (steps [][]int) {
	for _, s := range p {
		if s.loop == loop {
			steps = append(steps, s.choices)
		}
	}
	return steps
}

// withChoices returns a copy of the program in which one step has other choices.
func (p program) withChoices(step int, choices []int) program {
	p = slices.Clone(p)
	p[step].choices = choices
	return p
}

// simplerThan orders programs by their number of steps, and then by the sum of their choices.
func (p program) simplerThan(other program) bool {
	if len(p) != len(other) {
		return len(p) < len(other)
	}
	return p.sum() < other.sum()
}

func (p program) sum() (sum int) {
	for _, s := range p {
		for _, choice := range s.choices {
			sum += choice
		}
	}
	return sum
}

// String returns text such as "0:3,1/1:4/1:z5,2", which needs no quotes in a shell. Each step starts with the number
// of its loop. "z5" stands for five zeros, and trailing zeros are omitted.
func (p program) String() string {
	var steps []string
	for _, s := range p {
		var fields []string
		zeros := 0
		for _, choice := range s.choices {
			if choice == 0 {
				zeros++
				continue
			}
			if zeros > 0 {
				fields = append(fields, fmt.Sprint("z", zeros))
			}
			fields = append(fields, strconv.Itoa(choice))
			zeros = 0
		}
		steps = append(steps, fmt.Sprint(s.loop, ":", strings.Join(fields, ",")))
	}
	return strings.Join(steps, "/")
}

func parseProgram(text string) (program, error) {
	var p program
	for part := range strings.SplitSeq(text, "/") {
		var numbers []int
		for _, field := range strings.FieldsFunc(part, func(r rune) bool { return r == ':' || r == ',' }) {
			digits, zeros := strings.CutPrefix(field, "z")
			n, err := strconv.ParseUint(digits, 10, 31)
			if err != nil {
				return nil, fmt.Errorf("invalid step %q: %w", part, err)
			}
			if zeros {
				numbers = append(numbers, make([]int, n)...)
			} else {
				numbers = append(numbers, int(n))
			}
		}
		if len(numbers) == 0 || (numbers[0] == 0) != (len(p) == 0) {
			return nil, fmt.Errorf("invalid step %q: it must start with the number of its loop, which is 0 only for the first step", part)
		}
		p = append(p, step{loop: numbers[0], choices: numbers[1:]})
	}
	return p, nil
}
