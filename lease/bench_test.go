package lease_test

import (
	"encoding/binary"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func nthSession(n int) lease.SessionRef {
	ref := lease.SessionRef{Incarnation: 1}
	binary.BigEndian.PutUint64(ref.ID[:], uint64(n+1))
	ref.ID[15] = 1
	return ref
}

func nthCheckout(n int) lease.Checkout {
	return lease.Checkout{
		Tenant: "default", Session: nthSession(n), Principal: lease.Principal{User: "u", Host: "h"},
		Items: []lease.Item{{Feature: "cad", Count: 1}},
	}
}

// sdkCheckout returns a checkout as an SDK sends it. It has a sequence number, and its own user and host.
func sdkCheckout(n int) lease.Checkout {
	c := nthCheckout(n)
	c.Session.Seq = 1
	c.Principal = lease.Principal{User: fmt.Sprintf("user%07d", n), Host: fmt.Sprintf("ws%07d", n)}
	return c
}

// ledgerWithLeases returns a Ledger with n live leases, one per session, and free seats for more.
func ledgerWithLeases(t testing.TB, n int) *lease.Ledger {
	return ledgerWithLeasesOf(t, n, feature("cad", lease.MaxCount), nthCheckout)
}

func ledgerWithLeasesOf(t testing.TB, n int, e lease.Entitlement, checkout func(n int) lease.Checkout) *lease.Ledger {
	b := lease.NewLedger()
	b.Advance(0, startDate)
	apply(t, b, lease.InstallLicense{License: license("L-1", e)})
	e.Serial = "more"
	apply(t, b, lease.InstallLicense{License: license("L-2", e)})
	for i := range n {
		apply(t, b, checkout(i))
		if i%4096 == 0 {
			b.TakeEvents()
		}
	}
	b.TakeEvents()
	return b
}

func apply(t testing.TB, b *lease.Ledger, c lease.Command) {
	if r := b.Apply(1, c); r.Refusal != nil {
		t.Fatal(r.Refusal)
	}
}

func TestMemoryAllocationsDoNotGrowWithTheNumberOfLiveLeases(t *testing.T) {
	measure := func(live int) (renew, cycle float64) {
		b := ledgerWithLeasesOf(t, live, shared("cad", lease.MaxCount, 4), sdkCheckout)
		renew = testing.AllocsPerRun(200, func() { apply(t, b, lease.Renew{Session: nthSession(live / 2)}) })
		in, out := checkoutAndClose(live)
		cycle = testing.AllocsPerRun(200, func() {
			apply(t, b, in)
			apply(t, b, out)
			b.TakeEvents()
		})
		return renew, cycle
	}
	renew1, cycle1 := measure(1_000)
	many := fullOrShort(100_000, 20_000)
	renew2, cycle2 := measure(many)
	if renew1 != renew2 || cycle1 != cycle2 {
		t.Fatalf("renew %v allocations at 1,000 leases, %v at %d; checkout and check-in %v and %v", renew1, renew2, many, cycle1, cycle2)
	}
}

// checkoutAndClose returns the checkout that opens a short-lived session, and the check-in that closes it.
func checkoutAndClose(n int) (lease.Command, lease.Command) {
	in := sdkCheckout(n)
	in.Ephemeral = true
	out := lease.CheckIn{Session: in.Session, Close: true}
	out.Session.Seq = 2
	return in, out
}

func BenchmarkCheckoutAndCheckIn(b *testing.B) {
	for _, live := range []int{1_000, 1_000_000} {
		b.Run(fmt.Sprint(live), func(b *testing.B) {
			ledger := ledgerWithLeasesOf(b, live, shared("cad", lease.MaxCount, 4), sdkCheckout)
			in, out := checkoutAndClose(live)
			b.ReportAllocs()
			for b.Loop() {
				apply(b, ledger, in)
				apply(b, ledger, out)
				ledger.TakeEvents()
			}
		})
	}
}

// BenchmarkGrowth reports how much slower a new session's checkout is with 1,000,000 live leases than with 1,000. It alternates
// between the two ledgers and compares their medians and 99th percentiles. In both ledgers, neither the session nor its key for
// seat sharing has been used recently, so the difference is the cost of memory access.
func BenchmarkGrowth(b *testing.B) {
	const few, many = 1_000, 1_000_000
	ledgers := map[int]*lease.Ledger{}
	for _, live := range []int{few, many} {
		ledgers[live] = ledgerWithLeasesOf(b, live, shared("cad", lease.MaxCount, 4), sdkCheckout)
	}
	took := map[int][]time.Duration{}
	for i := 0; b.Loop(); i++ {
		in, out := checkoutAndClose(many + i)
		for _, live := range []int{few, many} {
			start := time.Now()
			apply(b, ledgers[live], in)
			took[live] = append(took[live], time.Since(start))
			apply(b, ledgers[live], out)
			ledgers[live].TakeEvents()
		}
	}
	for _, list := range took {
		slices.Sort(list)
	}
	ratio := func(part int) float64 {
		return float64(took[many][len(took[many])*part/100]) / float64(took[few][len(took[few])*part/100])
	}
	b.ReportMetric(ratio(50), "x-median")
	b.ReportMetric(ratio(99), "x-p99")
}

func BenchmarkRenew(b *testing.B) {
	for _, live := range []int{1_000, 1_000_000} {
		b.Run(fmt.Sprint(live), func(b *testing.B) {
			ledger := ledgerWithLeases(b, live)
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				apply(b, ledger, lease.Renew{Session: nthSession(i * 7919 % live)})
			}
		})
	}
}

// BenchmarkRenewAfterFreeze runs one batch of renewals after each Freeze (which starts a snapshot), to measure how much a
// snapshot slows down renewals.
func BenchmarkRenewAfterFreeze(b *testing.B) {
	ledger := ledgerWithLeases(b, 1_000_000)
	b.ReportAllocs()
	for i := 0; b.Loop(); {
		ledger.Freeze()
		for range 512 {
			i++
			apply(b, ledger, lease.Renew{Session: nthSession(i * 7919 % 1_000_000)})
		}
	}
}

func BenchmarkDue(b *testing.B) {
	const live = 100_000
	ledger := ledgerWithLeases(b, live)
	ledger.Advance(lease.Time(time.Hour), startDate)
	b.ReportAllocs()
	for b.Loop() {
		if n := len(ledger.Due(live)); n != live {
			b.Fatalf("%d due", n)
		}
	}
}

// BenchmarkDueAfterRenewal searches for expired leases after all leases were renewed, so the search must update each outdated
// deadline in the expiry index once.
func BenchmarkDueAfterRenewal(b *testing.B) {
	const live = 100_000
	ledger := ledgerWithLeases(b, live)
	b.ReportAllocs()
	for b.Loop() {
		b.StopTimer()
		ledger.Advance(ledger.Now().Add(239*time.Second), startDate)
		for i := range live {
			apply(b, ledger, lease.Renew{Session: nthSession(i)})
		}
		ledger.Advance(ledger.Now().Add(time.Second), startDate)
		b.StartTimer()
		if n := len(ledger.Due(live)); n != 0 {
			b.Fatalf("%d due", n)
		}
	}
}

// BenchmarkDenialAmongDue measures a denial while 100,000 leases of another feature have expired. The expired leases should not
// make the denial slower.
func BenchmarkDenialAmongDue(b *testing.B) {
	const live = 100_000
	cam := feature("cam", 1)
	cam.Profile = lease.Profiles["wan"]
	ledger := ledgerWithLeases(b, live)
	apply(b, ledger, lease.InstallLicense{License: license("L-3", cam)})
	want := nthCheckout(live)
	want.Items = []lease.Item{{Feature: "cam", Count: 1}}
	apply(b, ledger, want)
	ledger.Advance(lease.Time(250*time.Second), startDate)
	want.Session = nthSession(live + 1)
	b.ReportAllocs()
	for b.Loop() {
		if r := ledger.Apply(2, want); r.Refusal == nil || r.Refusal.Reason != lease.NoSeats {
			b.Fatal(r.Refusal)
		}
		ledger.TakeEvents()
	}
	if _, leases := ledger.Counts(); leases != live+1 {
		b.Fatalf("%d leases left", leases)
	}
}

// BenchmarkReclaimByOneCommand requests all seats of a feature whose leases have all expired, so the command reclaims as
// many leases as one command may.
func BenchmarkReclaimByOneCommand(b *testing.B) {
	const live = 8192
	for b.Loop() {
		b.StopTimer()
		ledger := ledgerWithLeasesOf(b, live, feature("cad", live/2), nthCheckout)
		ledger.Advance(lease.Time(250*time.Second), startDate)
		want := nthCheckout(live)
		want.Items[0].Count = live
		b.StartTimer()
		if r := ledger.Apply(2, want); r.Refusal == nil || r.Refusal.Reason != lease.Overloaded {
			b.Fatal(r.Refusal)
		}
	}
}

func BenchmarkFreeze(b *testing.B) {
	ledger := ledgerWithLeases(b, 1_000_000)
	b.ReportAllocs()
	for b.Loop() {
		ledger.Freeze()
	}
}

// BenchmarkMemoryPerLease reports the heap size per live lease, with one lease per session. The figure includes sessions,
// seats, indexes and the stored result of the last request. The case "numbered" has everything that an SDK's lease has: a
// sequence number, its own user and host, and a share rule.
func BenchmarkMemoryPerLease(b *testing.B) {
	const live = 1_000_000
	for _, kind := range []struct {
		name     string
		feature  lease.Entitlement
		checkout func(n int) lease.Checkout
	}{
		{"numbered", shared("cad", lease.MaxCount, 4), sdkCheckout},
		{"plain", feature("cad", lease.MaxCount), nthCheckout},
	} {
		b.Run(kind.name, func(b *testing.B) {
			var before, after runtime.MemStats
			for b.Loop() {
				runtime.GC()
				runtime.ReadMemStats(&before)
				ledger := ledgerWithLeasesOf(b, live, kind.feature, kind.checkout)
				runtime.GC()
				runtime.ReadMemStats(&after)
				runtime.KeepAlive(ledger)
			}
			b.ReportMetric(float64(after.HeapAlloc-before.HeapAlloc)/live, "B/lease")
		})
	}
}

// BenchmarkApplyPolicy applies a policy with the maximum number of patterns or addresses while many different users hold leases.
// A single log entry must match all those users against the policy.
func BenchmarkApplyPolicy(b *testing.B) {
	const live = 50_000
	ledger := ledgerWithLeasesOf(b, live, feature("cad", lease.MaxCount), func(n int) lease.Checkout {
		c := sdkCheckout(n)
		c.Principal.IP = fmt.Sprintf("10.%d.%d.%d", n>>16, n>>8&255, n&255)
		return c
	})
	for _, x := range []struct {
		name   string
		n      int
		member func(i int) string
	}{
		{"wildcards", 2000, func(i int) string { return fmt.Sprintf("*-t%d-*", i) }},
		{"networks", 2000, func(i int) string { return fmt.Sprintf("172.%d.%d.0/24", i>>8, i&255) }},
		{"addresses", 15_000, func(i int) string { return fmt.Sprintf("172.16.%d.%d", i>>8, i&255) }},
	} {
		b.Run(x.name, func(b *testing.B) {
			team := lease.PolicyGroup{Name: "team", Hosts: true}
			for i := range x.n {
				team.Members = append(team.Members, x.member(i))
			}
			p := lease.Policy{Groups: []lease.PolicyGroup{team}, Rules: []lease.Rule{rule(lease.RuleMax, "cad", lease.Subject{Type: lease.SubjectHostGroup, Name: "team"}, 9)}}
			for b.Loop() {
				p.Rules[0].Seats++
				apply(b, ledger, lease.ApplyPolicy{Policy: p, Expected: lease.AnyVersion})
			}
		})
	}
}

// manyItems returns items for count features, starting with feature n, so that requests can differ in their first item.
func manyItems(count, n int) (items []lease.Item) {
	for i := range count {
		items = append(items, lease.Item{Feature: fmt.Sprint("f", (n+i)%count), Count: 1})
	}
	return items
}

func manyFeatures(b *testing.B, n, count int) *lease.Ledger {
	var ents []lease.Entitlement
	for i := range n {
		ents = append(ents, feature(fmt.Sprint("f", i), count))
	}
	ledger := lease.NewLedger()
	ledger.Advance(0, startDate)
	apply(b, ledger, lease.InstallLicense{License: license("L-1", ents...)})
	return ledger
}

func mustWait(b *testing.B, ledger *lease.Ledger, n int, items []lease.Item) {
	c := nthCheckout(n)
	c.Items, c.Wait = items, time.Hour
	if r := ledger.Apply(1, c); r.Refusal.Reason != lease.InQueue {
		b.Fatal(r.Refusal)
	}
}

// BenchmarkHandOnAmongWaiting measures passing seats to the next waiter in a long queue. The holder checks in and queues again.
// Each feature also has an unused seat that is booked for a job, which makes the ledger examine further waiters in vain.
func BenchmarkHandOnAmongWaiting(b *testing.B) {
	const places = 300
	for _, items := range []int{1, 64} {
		b.Run(fmt.Sprint(items), func(b *testing.B) {
			ledger := manyFeatures(b, items, 2)
			first := nthCheckout(0)
			first.Items = manyItems(items, 0)
			apply(b, ledger, first)
			apply(b, ledger, lease.MakeBooking{ID: "job", Items: first.Items, For: time.Hour})
			for n := 1; n < places; n++ {
				mustWait(b, ledger, n, manyItems(items, n))
			}
			for i := 0; b.Loop(); i++ {
				apply(b, ledger, lease.CheckIn{Session: nthSession(i % places)})
				mustWait(b, ledger, i%places, manyItems(items, i%places))
				ledger.TakeEvents()
			}
		})
	}
}

// BenchmarkApplyPolicyWhileWaiting applies a policy while many requests wait. A new policy may change who can be served,
// so the ledger must evaluate the whole queue again.
func BenchmarkApplyPolicyWhileWaiting(b *testing.B) {
	ledger := manyFeatures(b, lease.MaxItems, 1)
	for n := range 900 {
		c := nthCheckout(n)
		c.Items, c.Wait = manyItems(lease.MaxItems, n), time.Hour
		ledger.Apply(1, c)
	}
	p := lease.Policy{Rules: []lease.Rule{rule(lease.RuleSoftLimit, "f0", lease.Subject{}, 0)}}
	for b.Loop() {
		p.Rules = []lease.Rule{p.Rules[0]}
		p.Rules[0].Seats++
		apply(b, ledger, lease.ApplyPolicy{Policy: p, Expected: lease.AnyVersion})
	}
}

// BenchmarkComeAndGoWhileWaiting measures a session that waits in the queue for many features, while it checks out and
// immediately checks in many other features.
func BenchmarkComeAndGoWhileWaiting(b *testing.B) {
	const wanted, others = 64, 256
	ledger := manyFeatures(b, wanted+others, 1)
	holder := nthCheckout(1)
	holder.Items = manyItems(wanted, 0)
	apply(b, ledger, holder)
	for n := range lease.MaxQueueEntriesPerSession {
		mustWait(b, ledger, 0, manyItems(wanted, n))
	}
	for b.Loop() {
		var refs []lease.Ref
		for n := 0; n < others; n += lease.MaxItems {
			c := nthCheckout(0)
			c.Items = manyItems(wanted+others, wanted+n)[:lease.MaxItems]
			for _, l := range ledger.Apply(1, c).Leases {
				refs = append(refs, l.Ref)
			}
		}
		if len(refs) != others {
			b.Fatal(len(refs))
		}
		apply(b, ledger, lease.CheckIn{Session: nthSession(0), Refs: refs})
		ledger.TakeEvents()
	}
}

// BenchmarkCheckoutAmongPatterns requests many features for a user whose name must be compared with many policy patterns.
func BenchmarkCheckoutAmongPatterns(b *testing.B) {
	const items = 20
	ledger := manyFeatures(b, items, 1)
	g := lease.PolicyGroup{Name: "g"}
	for range lease.MaxPolicyPatterns {
		g.Members = append(g.Members, "*"+strings.Repeat("a", 62)+"b")
	}
	apply(b, ledger, lease.ApplyPolicy{Policy: lease.Policy{Groups: []lease.PolicyGroup{g}, Rules: []lease.Rule{rule(lease.RuleExclude, "", group("g"), 0)}}})
	var asks [2]lease.Checkout // used alternately, so that each request has a different user than the previous one
	for i := range asks {
		asks[i] = nthCheckout(i)
		asks[i].Principal.User, asks[i].Items = "ab"+strings.Repeat("a", 126-i), manyItems(items, 0)
	}
	for i := 0; b.Loop(); i++ {
		apply(b, ledger, asks[i%2])
		apply(b, ledger, lease.CheckIn{Session: asks[i%2].Session})
		ledger.TakeEvents()
	}
}

// Each lease in this test has its own session, user and host, a sequence number and a share rule. BenchmarkMemoryPerLease
// measures the heap size per lease with a million leases.
func TestALeaseTakesLessThan300BytesOfHeap(t *testing.T) {
	const most = 300
	live := fullOrShort[uint64](200_000, 50_000)
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	ledger := ledgerWithLeasesOf(t, int(live), shared("cad", lease.MaxCount, 4), sdkCheckout)
	runtime.GC()
	runtime.ReadMemStats(&after)
	runtime.KeepAlive(ledger)
	if got := (after.HeapAlloc - before.HeapAlloc) / live; got > most {
		t.Errorf("%d bytes, want at most %d", got, most)
	} else {
		t.Logf("%d bytes", got)
	}
}
