package contract

import (
	"iter"
	"slices"
	"strconv"
)

// A lease lists its product and version, but not the terms of its pool, so a move can be invisible. The evaluator
// therefore keeps guesses, each of which explains everything so far. It reports a fault only if no guess is left.
type evaluator struct {
	*checker // the first guess
	guesses  []*checker
	steps    []step
	// width limits the number of guesses. If the limit has dropped a guess and the others fail, the evaluator repeats
	// all steps with a higher limit.
	width   int
	dropped bool
	// faulty is true once a fault has been reported. The evaluator then keeps only one guess.
	faulty bool
	// checks counts the outcomes that have been checked in this history.
	checks int
}

// maxChecks bounds the search, which is exponential in the invisible moves of one command. A history that exceeds it
// must end, because the evaluator may have stopped at an earlier step. That happens to about one in 5,000.
const maxChecks = 200_000

func (e *evaluator) gaveUp() bool { return e.checks > maxChecks }

// A step is one command's effect on the contract, if any, and the check of its results.
type step struct {
	update func(*contract)
	check  func(*checker)
}

func newEvaluator(width int, note func(string, bool)) evaluator {
	c := &checker{contract: &contract{maxOverdraft: map[string]int{}}, note: note}
	return evaluator{checker: c, guesses: []*checker{c}, width: width}
}

// evaluate returns the faults of a step, in the most likely guess.
func (e *evaluator) evaluate(s step) []fault {
	if e.gaveUp() {
		return nil
	}
	e.advance(s)
	for e.faults != nil && e.dropped && !e.faulty && !e.gaveUp() {
		steps := e.steps
		checks := e.checks
		*e = newEvaluator(8*e.width, e.note)
		e.checks = checks
		for _, s := range steps {
			e.advance(s)
			if e.faults != nil && len(e.steps) < len(steps) {
				e.steps = steps // a wider search can drop other guesses, so it must be widened again
				break
			}
		}
	}
	e.note("a history with too many guesses", e.gaveUp())
	if e.gaveUp() {
		return nil
	}
	if e.faults != nil {
		e.faulty = true
		e.width = 1
	}
	return e.faults
}

func (e *evaluator) advance(s step) {
	e.steps = append(e.steps, s)
	if s.update != nil {
		s.update(e.contract)
	}
	var passed []*checker
	var closest *checker
	seen := map[string]bool{}
	for c := range e.outcomes(s.check) {
		if len(passed) == e.width {
			e.dropped = true
			break
		}
		if c.faults != nil {
			if closest == nil || c.distance() < closest.distance() {
				closest = c
			}
			continue
		}
		if key := c.key(); !seen[key] {
			seen[key] = true
			passed = append(passed, c)
		}
	}
	e.guesses = passed
	if passed == nil {
		e.guesses = []*checker{closest}
	}
	e.checker = e.guesses[0]
	e.count()
}

// outcomes runs a check on a copy of every guess, with every choice that the check can make.
func (e *evaluator) outcomes(check func(*checker)) iter.Seq[*checker] {
	return func(yield func(*checker) bool) {
		for _, guess := range e.guesses {
			for next, more := (choices{}), true; more; {
				c := guess.clone()
				c.choices = next
				check(c)
				e.checks++
				if !yield(c) || e.gaveUp() {
					return
				}
				next, more = c.choices.next()
			}
		}
	}
}

// locate chooses the pool of a program among those that match its listing. The other arguments are the programs
// that have been located already, the whole list, and the trade-ins of this step.
func (c *checker) locate(p *program, located []*program, list []listing, trades []trade) bool {
	paidFrom := p.tokens
	p.tokens = nil
	for _, in := range c.pools {
		if in.version == p.listed.payerVersion && in.product == (product{account: account{p.tenant, p.listed.vendor}, name: p.listed.payer}) {
			p.tokens = in
		}
	}
	candidates := c.candidates(p, located, list, trades)
	if candidates == nil || (candidates[0].price > 0) != (p.tokens != nil) {
		c.require(false, grantsFit, "%s has a seat that no document sells", p.request)
		return false
	}
	chosen := candidates[c.choices.choose(len(candidates))]
	p.moved = p.pool != nil && p.pool.product == chosen.product && p.pool != chosen
	p.tokensMoved = paidFrom != nil && p.tokens != nil && paidFrom.product == p.tokens.product && paidFrom != p.tokens
	p.pool = chosen
	return true
}

func (c *checker) candidates(p *program, located []*program, list []listing, trades []trade) (pools []*pool) {
	l := p.listed
	for _, other := range located {
		shares := other.listed.charge == l.charge || other.pool.product.suite && other.listed.draw == l.draw
		if shares && p.matches(l, other.pool) {
			return []*pool{other.pool}
		}
	}
	mayStay := p.pool != nil && p.matches(l, p.pool)
	if mayStay {
		pools = append(pools, p.pool)
	}
	overfull := mayStay && (p.pool.over() > 0 || tradedInto(p.pool, trades))
	for _, in := range c.pools {
		switch {
		case in == p.pool, in.seats == 0, !p.matches(l, in):
		case p.pool == nil && !p.borrow && l.grace != in.leaseGrace():
		case mayStay && (!c.sold && c.touched == nil || !overfull || p.seats > in.mostRoom(located, list)):
		default:
			pools = append(pools, in)
		}
	}
	if mayStay && p.pool.seats == 0 {
		slices.Reverse(pools) // a move is the better guess
	}
	return pools
}

func (p *program) matches(l listing, in *pool) bool {
	payer := in.product.tokens
	if in.product.suite {
		payer = in.product.name
	}
	sameProduct := payer == l.payer && in.product.account == account{p.tenant, l.vendor} && in.product.edition == l.edition
	return sameProduct && in.version == l.version && in.provides(p.feature)
}

// mostRoom returns an upper bound for the seats that can have moved into a pool. It only shortens the search.
func (p *pool) mostRoom(located []*program, list []listing) int {
	room := p.seats + p.overdraft
	var arrived []uint32
	for _, user := range located {
		number := user.listed.charge
		if p.product.suite {
			number = user.listed.draw
		}
		if user.pool == p && user.moved && !slices.Contains(arrived, number) {
			arrived = append(arrived, number)
			room -= user.seats
		}
	}
	for _, h := range p.holders {
		staying := 0
		for _, user := range h.programs {
			if slices.ContainsFunc(list, func(l listing) bool { return l.id == user.listed.id && user.matches(l, p) }) {
				staying = max(staying, user.seats)
			}
		}
		if p.over() == 0 || staying == 1 {
			room -= staying
		}
	}
	return room
}

func (c *checker) clone() *checker {
	clone := &checker{contract: c.contract, note: c.note}
	programs := make([]program, len(c.programs))
	for i, p := range c.programs {
		programs[i] = *p
		programs[i].mayCountIn = slices.Clip(p.mayCountIn)
		clone.programs = append(clone.programs, &programs[i])
	}
	clone.count()
	return clone
}

// distance ranks the guesses that have faults. A guess that contradicts the prices or the sharing that the leases
// list is the least likely one.
func (c *checker) distance() (distance int) {
	for _, f := range c.faults {
		distance++
		if f.broken == listIsTrue || f.broken == sharingIsLawful {
			distance += 100
		}
	}
	return distance
}

// key is the same for equal guesses.
func (c *checker) key() string {
	var key []byte
	for _, p := range c.programs {
		key = append(key, byte(slices.Index(c.pools, p.pool)), byte(len(p.mayCountIn)), byte(len(p.mustCountIn.name)))
		key = strconv.AppendBool(key, p.endAtExpiry)
		key = strconv.AppendBool(key, p.anyVersion)
	}
	return string(key)
}

// choices enumerates all ways through a function that calls choose, by running the function once for each.
type choices struct {
	made []choice
	used int
}

type choice struct{ taken, of int }

// choose returns a number from 0 to n-1.
func (c *choices) choose(n int) int {
	if c.used == len(c.made) {
		c.made = append(c.made, choice{0, n})
	}
	c.used++
	return c.made[c.used-1].taken
}

// next returns the choices for the next run.
func (c *choices) next() (next choices, more bool) {
	for i, last := range slices.Backward(c.made) {
		if last.taken+1 < last.of {
			return choices{made: append(c.made[:i:i], choice{last.taken + 1, last.of})}, true
		}
	}
	return choices{}, false
}
