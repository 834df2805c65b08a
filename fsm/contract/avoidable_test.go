package contract

import (
	"cmp"
	"fmt"
	"slices"
)

// An assignment is a search for paid seats for all programs, regardless of the pools that they are in now.
type assignment struct {
	pools    []*pool
	needs    []need // sorted by user
	used     []int  // by pool
	taken    []seat
	hopeless map[string]bool
}

// A need is a request with the ways to serve it.
type need struct {
	request
	lingers bool
	options []option
}

// An option has the indexes of a pool and of the license tokens that pay for it, or -1 if it has no price.
type option struct{ pool, tokens int }

type seat struct {
	option
	size    int
	sharers []need
}

// avoidable reports whether another assignment of the programs to the seats sold would have served a request.
// Each program keeps its vendor, its edition and the version that it requested.
func (c *checker) avoidable(q request) bool {
	a := &assignment{pools: c.pools, used: make([]int, len(c.pools)), hopeless: map[string]bool{}}
	a.needs = []need{{request: q, options: a.options(q.accepts)}}
	if a.needs[0].options == nil {
		return false
	}
	var others []need
	for _, p := range c.programs {
		own := p.pool.product
		keeps := func(to *pool) bool {
			return p.accepts(to) && to.product.account == own.account && to.product.edition == own.edition
		}
		others = append(others, need{p.request, p.lingers(), a.options(keeps)})
	}
	// Only the programs that compete with the request, directly or through others, take part.
	for i := 0; i < len(a.needs); i++ {
		var rest []need
		for _, n := range others {
			if n.competesWith(a.needs[i]) {
				a.needs = append(a.needs, n)
			} else {
				rest = append(rest, n)
			}
		}
		others = rest
	}
	slices.Reverse(a.needs) // the request comes after its user's lingering seats, so that it can reuse them
	slices.SortStableFunc(a.needs, func(x, y need) int { return cmp.Compare(x.user, y.user) })
	return a.place(0)
}

func (a *assignment) options(acceptable func(*pool) bool) (options []option) {
	for i, p := range a.pools {
		if p.seats == 0 || !acceptable(p) {
			continue
		}
		if p.price == 0 && p.seats == uncounted {
			return []option{{i, -1}} // no other choice leaves more for the others
		}
		if p.price == 0 {
			options = append(options, option{i, -1})
		}
		for j, tokens := range a.pools {
			if tokens.seats > 0 && tokens.product == p.product.payment() {
				options = append(options, option{i, j})
			}
		}
	}
	return options
}

func (n need) competesWith(other need) bool {
	for _, x := range n.options {
		for _, y := range other.options {
			if x.pool == y.pool || x.tokens >= 0 && x.tokens == y.tokens {
				return true
			}
		}
	}
	return false
}

// place reports whether the needs from the index i on can all be served.
func (a *assignment) place(i int) bool {
	if i == len(a.needs) {
		return true
	}
	n := a.needs[i]
	// Different users share nothing, so only the usage matters once the search reaches the next user.
	if i > 0 && n.user != a.needs[i-1].user {
		state := fmt.Sprint(i, a.used)
		if a.hopeless[state] {
			return false
		}
		a.hopeless[state] = true
	}
	for j, s := range a.taken {
		if !slices.Contains(n.options, s.option) || !s.admits(n, a.pools[s.pool]) {
			continue
		}
		a.taken[j] = seat{s.option, max(s.size, n.seats), append(slices.Clip(s.sharers), n)}
		if a.try(s.option, max(0, n.seats-s.size), i) {
			return true
		}
		a.taken[j] = s
	}
	for _, o := range n.options {
		a.taken = append(a.taken, seat{o, n.seats, []need{n}})
		if a.try(o, n.seats, i) {
			return true
		}
		a.taken = a.taken[:len(a.taken)-1]
	}
	return false
}

// try takes seats for the need with the index i, and places the needs after it.
func (a *assignment) try(o option, seats, i int) bool {
	defer a.use(o, -seats)
	return a.use(o, seats) && a.place(i+1)
}

func (a *assignment) use(o option, seats int) (fits bool) {
	if a.pools[o.pool].seats < uncounted {
		a.used[o.pool] += seats
	}
	fits = a.used[o.pool] <= a.pools[o.pool].seats
	if o.tokens < 0 {
		return fits
	}
	a.used[o.tokens] += seats * a.pools[o.pool].price
	return fits && a.used[o.tokens] <= a.pools[o.tokens].seats
}

func (s seat) admits(n need, in *pool) bool {
	requests := []request{n.request}
	for _, other := range s.sharers {
		if other.user != n.user || !in.product.suite && n.lingers {
			return false
		}
		if !other.lingers || other.host != n.host {
			requests = append(requests, other.request)
		}
	}
	return in.share.allows(requests)
}
