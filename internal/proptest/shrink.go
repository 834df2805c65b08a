package proptest

import "slices"

const (
	// shrinkBudget limits how many steps are run to shrink one program. It is not a time limit, so that a seed
	// always gives the same shrunk program.
	shrinkBudget = 60_000
	// attemptCost is what starting a run costs, in steps.
	attemptCost = 10
	// longestElement is the largest number of choices that removeElements tries to remove at once.
	longestElement = 8
)

// A shrinker searches for a simpler program that violates the same invariant.
type shrinker struct {
	property Property
	best     *Failure
	budget   int
}

func (p Property) shrink(f *Failure) *Failure {
	s := &shrinker{property: p, best: f, budget: shrinkBudget}
	for s.budget > 0 {
		before := s.best
		s.removeSteps()
		s.eachStep(s.clearChoices)
		s.eachStep(s.lowerChoices)
		if s.best == before {
			s.eachStep(s.removeCountedStep)
			s.eachStep(s.removeElements)
		}
		if s.best == before {
			break
		}
	}
	return s.best
}

// try runs a candidate, and keeps it if it is simpler and fails in the same way.
func (s *shrinker) try(candidate program) bool {
	if s.budget <= 0 {
		return false
	}
	s.budget -= attemptCost + len(candidate)
	f := s.property.replay(candidate)
	if f == nil || f.invariant != s.best.invariant || !f.program.simplerThan(s.best.program) {
		return false
	}
	s.best = f
	return true
}

// removeSteps removes runs of steps, the longest first. It works backward, because earlier steps rarely depend on
// later ones.
func (s *shrinker) removeSteps() {
	for size := len(s.best.program) - 1; size > 0; size /= 2 {
		for end := len(s.best.program); end > 1 && s.budget > 0; end = min(end-size, len(s.best.program)) {
			p := s.best.program
			s.try(slices.Concat(p[:max(1, end-size)], p[end:]))
		}
	}
}

func (s *shrinker) eachStep(simplify func(step int)) {
	for step := len(s.best.program) - 1; step >= 0 && s.budget > 0; step-- {
		simplify(step)
	}
}

// choices returns a copy of the choices of a step. The step may be gone, because a simpler program can fail earlier.
func (s *shrinker) choices(step int) []int {
	if step >= len(s.best.program) {
		return nil
	}
	return slices.Clone(s.best.program[step].choices)
}

// clearChoices sets runs of choices to 0, the longest first.
func (s *shrinker) clearChoices(step int) {
	for size := len(s.choices(step)); size > 0; size /= 2 {
		for start := 0; start < len(s.choices(step)); start += size {
			choices := s.choices(step)
			part := choices[start:min(start+size, len(choices))]
			if slices.Max(part) > 0 {
				clear(part)
				s.try(s.best.program.withChoices(step, choices))
			}
		}
	}
}

// lowerChoices searches for the lowest value of each choice by bisection.
func (s *shrinker) lowerChoices(step int) {
	for i := 0; i < len(s.choices(step)); i++ {
		passes := 0 // clearChoices has tried it
		for choices := s.choices(step); i < len(choices) && choices[i] > passes+1; choices = s.choices(step) {
			choices[i] = (passes + choices[i]) / 2
			if !s.try(s.best.program.withChoices(step, choices)) {
				passes = choices[i]
			}
		}
	}
}

// removeCountedStep removes a step and lowers one choice of a later step. That choice may be an index into a list to
// which the removed step added.
func (s *shrinker) removeCountedStep(step int) {
	for later := len(s.best.program) - 1; later > step && step > 0 && s.budget > 0; later-- {
		for i := range s.choices(later) {
			choices := s.choices(later)
			if choices[i] == 0 {
				continue
			}
			choices[i]--
			if s.try(slices.Delete(s.best.program.withChoices(later, choices), step, step+1)) {
				return
			}
		}
	}
}

// removeElements removes the first element of a list. It guesses that a choice is the length of a list, and that
// the next few choices made the first element.
func (s *shrinker) removeElements(step int) {
	for i := 0; i < len(s.choices(step)); i++ {
		for size := 1; size <= longestElement; size++ {
			choices := s.choices(step)
			if i+size >= len(choices) || choices[i] == 0 {
				break
			}
			choices[i]--
			s.try(s.best.program.withChoices(step, slices.Delete(choices, i+1, i+1+size)))
		}
	}
}
