package lease_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// A crowd is a situation in which many equal requests of one user wait, although they may see free seats.
type crowd struct {
	seats, held int // of cad; the crowd's user holds the seats
	items       []lease.Item
	rules       []lease.Rule
}

func cadSeats(n int) []lease.Item { return []lease.Item{{Feature: "cad", Count: n}} }

var crowds = map[string]crowd{
	"no free seat":        {1, 1, cadSeats(1), nil},
	"a reserved seat":     {2, 1, cadSeats(1), []lease.Rule{rule(lease.RuleReserve, "cad", user("boss"), 1)}},
	"a cap":               {10, 1, cadSeats(1), []lease.Rule{rule(lease.RuleMax, "cad", user("farm"), 1)}},
	"wide jobs":           {4, 1, cadSeats(4), nil},
	"wide jobs and a cap": {10, 1, cadSeats(2), []lease.Rule{rule(lease.RuleMax, "cad", user("farm"), 2)}},
}

// twoFeatureCrowd claims seats of cad, of which there are plenty, while it waits for mesh.
var twoFeatureCrowd = crowd{5000, 1, []lease.Item{seatOf("cad"), seatOf("mesh")}, nil}

// gather lets the crowd wait in a tenant, and returns the commands with which it leaves.
func (c crowd) gather(t testing.TB, ledger *lease.Ledger, tenant string, firstSession, size int) (leave []lease.Command) {
	apply(t, ledger, install(tenant, "L", feature("cad", c.seats), feature("mesh", 1)))
	apply(t, ledger, policyFor(tenant, c.rules...))
	apply(t, ledger, request(tenant, firstSession, "farm", lease.Item{Feature: "cad", Count: c.held}, seatOf("mesh")))
	for n := firstSession + 1; n <= firstSession+size; n++ {
		waiter := request(tenant, n, "farm", c.items...)
		waiter.Wait = time.Hour
		mustQueue(t, ledger, waiter)
		leave = append(leave, lease.CheckIn{Session: nthSession(n), Close: true})
	}
	return leave
}

func TestCrowdThatLeavesCostsWorkInProportionToItsSize(t *testing.T) {
	for name, c := range crowds {
		for _, order := range []string{"first to last", "at random"} {
			t.Run(name+"/"+order, func(t *testing.T) {
				work := func(size int) (total int) {
					ledger := ledgerAtStartDate()
					leave := c.gather(t, ledger, "default", 0, size)
					if order == "at random" {
						rand.New(rand.NewPCG(1, 2)).Shuffle(size, func(i, k int) { leave[i], leave[k] = leave[k], leave[i] })
					}
					for i, cmd := range leave {
						ledger.Apply(uint64(100+i), cmd)
						total += 1 + ledger.QueueWorkOfEntry()
						if ledger.HasQueueBacklog() {
							t.Fatal("a departure has deferred work")
						}
					}
					if left := ledger.QueueCounts(); left != 0 {
						t.Fatalf("%d requests still wait", left)
					}
					return total
				}
				if few, many := work(49), work(490); many > 15*few {
					t.Errorf("49 departures took %d units of work, and 490 took %d", few, many)
				}
			})
		}
	}
}

func TestQueueWorkOfALogEntryIsBoundedHoweverManyCommandsAndTenantsItHas(t *testing.T) {
	ledger := ledgerAtStartDate()
	var entry []lease.Command
	for i := range 8 {
		entry = append(entry, twoFeatureCrowd.gather(t, ledger, fmt.Sprint("farm", i), i*10_000, 400)[:200]...)
	}
	apply(t, ledger, install("lab", "L", feature("cad", 1)))
	apply(t, ledger, request("lab", 90_000, "ann", seatOf("cad")))
	mustQueue(t, ledger, waiting(request("lab", 90_001, "bob", seatOf("cad"))))
	for _, cmd := range append(entry, lease.CheckIn{Session: nthSession(90_000)}) {
		ledger.Apply(100, cmd)
	}
	if work := ledger.QueueWorkOfEntry(); work < lease.EntryWorkLimit || work > lease.EntryWorkLimit*101/100 {
		t.Errorf("the entry took %d units of work, want the limit of %d", work, lease.EntryWorkLimit)
	}

	ledger.Apply(101, lease.Tick{})
	if ledger.HasQueueBacklog() || len(ledger.Queue("lab", "", 1)) != 0 {
		t.Error("the next tick did not finish the deferred work")
	}
}

func TestRequestsOfALogEntryCheckABoundedNumberOfWaiters(t *testing.T) {
	for name, join := range map[string]func(n int) lease.Command{
		"checkouts": func(n int) lease.Command { return waiting(request("farm", 10_000+n, "farm", twoFeatureCrowd.items...)) },
		"bookings": func(n int) lease.Command {
			booking := lease.MakeBooking{Tenant: "farm", ID: fmt.Sprint("job", n), Items: twoFeatureCrowd.items, For: time.Hour}
			return lease.HoldBooking{MakeBooking: booking, Wait: time.Minute}
		},
	} {
		t.Run(name, func(t *testing.T) {
			const size = 480
			ledger := ledgerAtStartDate()
			twoFeatureCrowd.gather(t, ledger, "farm", 0, size)
			apply(t, ledger, install("farm", "M", feature("viewer", size)))
			apply(t, ledger, install("lab", "L", feature("cad", size)))
			var rest []int
			for n := range size {
				rest = append(rest, n)
			}

			for index := uint64(10_000); len(rest) > 0; index++ {
				sent := rest
				rest = nil
				for _, n := range sent {
					if r := ledger.Apply(index, join(n)).Refusal; r.Reason == lease.Overloaded && !r.Final {
						rest = append(rest, n)
					}
				}
				if work := ledger.PlanningWorkOfEntry(); work > lease.EntryWorkLimit*105/100 || len(rest) == len(sent) {
					t.Fatalf("the entry took %d units of work, and refused %d of %d requests", work, len(rest), len(sent))
				}
				for _, other := range []lease.Checkout{request("lab", 2*int(index), "ann", seatOf("cad")), request("farm", 2*int(index)+1, "ann", seatOf("viewer"))} {
					if r := ledger.Apply(index, other).Refusal; r != nil {
						t.Fatalf("a request that meets no queue was refused: %v", r)
					}
				}
			}
			if got := ledger.QueueCounts(); got != 2*size {
				t.Errorf("%d requests wait after their retries, want %d", got, 2*size)
			}
		})
	}
}

func TestWaitersThatADepartureHeldBackAreServed(t *testing.T) {
	t.Run("free seats", func(t *testing.T) {
		w := newWorld(t, feature("cad", 4))
		w.must(checkout(1, "cad", 1))
		for n, count := range []int{4, 1, 2, 4, 1} {
			w.wantQueuedAt(1+n, waiting(checkout(byte(2+n), "cad", count)))
		}
		w.must(lease.Leave{Session: session(5)})
		w.wantHolders("cad", 1)
		w.must(lease.Leave{Session: session(2)})
		w.wantHolders("cad", 1, 3, 4)
	})
	t.Run("room under a cap", func(t *testing.T) {
		w := newWorld(t, feature("cad", 10))
		w.policy(rule(lease.RuleMax, "cad", user("ann"), 3))
		w.must(checkoutBy(1, "ann", "cad", 1))
		for n, count := range []int{3, 1, 1, 1} {
			w.wantQueuedAt(1+n, waiting(checkoutBy(byte(2+n), "ann", "cad", count)))
		}
		w.must(lease.Leave{Session: session(2)})
		w.wantHolders("cad", 1, 3, 4)
	})
}

// Closing the session first changes what its queue entry needs, and then removes that entry.
func TestWaiterThatHoldsASeatLeavesNoClaimBehindWhenItsSessionCloses(t *testing.T) {
	w := newWorld(t, feature("cad", 1), feature("mesh", 2))
	w.policy(rule(lease.RuleMax, "mesh", user("bob"), 2))
	w.must(checkoutBy(1, "eve", "mesh", 1))
	w.must(checkoutBy(2, "ann", "cad", 1))
	w.wantQueuedAt(1, waiting(withItem(checkoutBy(2, "ann", "cad", 1), "mesh", 2)))
	w.wantQueuedAt(2, waiting(checkoutBy(3, "bob", "mesh", 1)))
	w.must(lease.CheckIn{Session: session(2), Close: true})
	w.wantHolders("mesh", 1, 3)
}
