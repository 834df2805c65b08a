package lease

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"
	"time"
)

// By Hall's theorem, the number of unfilled reserved seats equals the largest shortfall of any subset of the reservations:
// the seats that the subset reserves minus the seats that its users hold. The test computes that shortfall by brute force.
func TestSeatsInUseFillAsManyReservedSeatsAsPossible(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	for range 20_000 {
		want, held := make([]int, 1+rnd.IntN(6)), map[class]int{}
		for r := range want {
			want[r] = rnd.IntN(4)
		}
		for range rnd.IntN(8) {
			held[class{rnd.Uint64N(1 << len(want))}] += 1 + rnd.IntN(3)
		}
		most := 0
		for set := range uint64(1) << len(want) {
			lacks := 0
			for r, n := range want {
				lacks += n * int(set>>r&1)
			}
			for c, n := range held {
				if c[0]&set != 0 {
					lacks -= n
				}
			}
			most = max(most, lacks)
		}
		left := 0
		for _, n := range fill(want, held) {
			left += n
		}
		if left != most {
			t.Fatalf("reserved %v, held %v: %d are unfilled, not %d", want, held, left, most)
		}
	}
}

// Whichever versions the reservations of a feature apply to, a checkout must not take a seat that is reserved for another
// user, unless another pool can hold that reservation.
func TestCheckoutNeverTakesASeatThatAnotherReservationNeeds(t *testing.T) {
	for seed := range uint64(40) {
		rnd := rand.New(rand.NewPCG(seed, 3))
		ld, index := NewLedger(), uint64(0)
		lost := func() int { // counts the reserved seats that are neither in use by their owners nor free for them
			x := ld.rulesOf(1)
			if x == nil {
				return 0
			}
			seats := maps.Clone(x.held)
			for _, i := range x.pools {
				seats[ld.rulesOf(i).keeps] += ld.freeSeats(i)
			}
			return x.shortOf(seats)
		}
		do := func(c Command) {
			was := lost()
			index++
			r := ld.Apply(index, c)
			if _, ok := c.(Checkout); ok && lost() > was {
				t.Fatalf("seed %d, command %d: %+v\ngot %+v: %d reserved seats are unavailable, want at most %d", seed, index, c, r.Leases, lost(), was)
			}
			mustBeConsistent(t, ld)
		}
		x := License{ID: "L", Vendor: "v", Tenant: DefaultTenant}
		for v := range 3 {
			x.Entitlements = append(x.Entitlements, Entitlement{Feature: "cad", Version: fmt.Sprint(v + 1), Count: 1 + rnd.IntN(3), Serial: fmt.Sprint(v), Profile: DefaultProfile})
		}
		do(InstallLicense{License: x})
		for range 150 {
			n := 1 + rnd.IntN(12)
			switch rnd.IntN(20) {
			case 0:
				// This MAX rule matches no test user, and only ensures that every pool has rules.
				p := Policy{Rules: []Rule{{Kind: RuleMax, Feature: "cad", Who: Subject{Type: SubjectUser, Name: "x"}, Seats: 1}}}
				for range rnd.IntN(5) {
					which := []string{"cad", "cad", "cad:VERSION=1", "cad:VERSION=2", "cad:VERSION=3"}[rnd.IntN(5)]
					p.Rules = append(p.Rules, Rule{Kind: RuleReserve, Feature: which, Who: Subject{Type: SubjectUser, Name: fmt.Sprint("u", rnd.IntN(4))}, Seats: 1 + rnd.IntN(3)})
				}
				do(ApplyPolicy{Policy: p, Expected: AnyVersion})
			case 1, 2, 3, 4, 5, 6, 7:
				do(CheckIn{Session: testSession(n)})
			default:
				do(Checkout{
					Session: testSession(n), Principal: Principal{User: fmt.Sprint("u", n%6)}, Wait: time.Duration(rnd.IntN(2)) * time.Hour,
					Items: []Item{{Feature: "cad", Version: fmt.Sprint(1 + rnd.IntN(3)), Count: 1 + rnd.IntN(2)}},
				})
			}
		}
	}
}

// Every checkout matches the seats in use to reservations, on every node. With thousands of combinations of reservations that
// users qualify for, matching should take a millisecond or two. It takes minutes if the algorithm repeats failed searches.
func TestAssigningSeatsToReservationsIsFastWithThousandsOfGroupCombinations(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	want, held := make([]int, MaxReservations), map[class]int{}
	for r := range want {
		want[r] = 5
	}
	want[0] = 10_000 // no holder matches this reservation, so it stays unfilled
	for range 5000 {
		var c class
		for range 4 {
			c.add(1 + rnd.IntN(MaxReservations-1))
		}
		held[c]++
	}
	start := time.Now()
	left := fill(want, held)
	if took := time.Since(start); left[0] != want[0] || took > time.Minute {
		t.Fatalf("%d of %d are unfilled, after %v", left[0], want[0], took)
	}
}
