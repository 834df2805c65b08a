package lease_test

import (
	"fmt"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/seatkeeper/seatkeeper/lease"
)

// threadCPU returns the CPU time of the calling thread, which leaves out the time that other processes run.
func threadCPU() time.Duration {
	const clockThreadCPUTime = 3
	var ts syscall.Timespec
	_, _, _ = syscall.Syscall(syscall.SYS_CLOCK_GETTIME, clockThreadCPUTime, uintptr(unsafe.Pointer(&ts)), 0)
	return time.Duration(ts.Nano())
}

// The test compares the CPU time of a license change in two ledgers that differ only in whether their license entries
// supersede others, so the result does not depend on the machine.
func TestSupersedingManyLicenseEntriesDoesNotTakeQuadraticTime(t *testing.T) {
	cost := func(supersedes ...string) time.Duration {
		ledger := ledgerAtStartDate()
		for i := range 8 {
			lines := make([]lease.Entitlement, 1000)
			for k := range lines {
				lines[k] = feature("cad", 1)
				lines[k].Supersedes = supersedes
			}
			apply(t, ledger, install("default", fmt.Sprint("L", i), lines...))
		}
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		var rounds []time.Duration
		for round := range 5 {
			start := threadCPU()
			apply(t, ledger, install("default", "U", feature("paint", 1+round)))
			rounds = append(rounds, threadCPU()-start)
		}
		return slices.Min(rounds)
	}
	if plain, superseding := cost(), cost("cad"); superseding > 20*plain {
		t.Errorf("a license change takes %v beside superseding entries, and %v beside others", superseding, plain)
	}
}

// lockTimer measures the steps that a node runs under the state machine's lock.
type lockTimer struct {
	*testing.B
	ledger       *lease.Ledger
	total, worst time.Duration
	steps        int
	index        uint64 // of the last log entry
}

func (m *lockTimer) locked(step func()) {
	start := threadCPU()
	step()
	took := threadCPU() - start
	m.total, m.worst, m.steps = m.total+took, max(m.worst, took), m.steps+1
	m.ledger.TakeEvents()
}

// setUp applies commands as one log entry.
func (m *lockTimer) setUp(entry ...lease.Command) {
	m.index++
	for _, c := range entry {
		if r := m.ledger.Apply(m.index, c); r.Refusal != nil {
			m.Fatal(r.Refusal)
		}
	}
}

func (m *lockTimer) apply(entry ...lease.Command) { m.locked(func() { m.setUp(entry...) }) }

// reapply applies a policy after adding a group that differs in each round, because applying an unchanged policy takes no work.
func (m *lockTimer) reapply(c lease.ApplyPolicy, round int) {
	c.Policy.Groups = append(c.Policy.Groups, lease.PolicyGroup{Name: fmt.Sprint("round", round)})
	m.apply(c)
}

// checkoutAndClose checks out a seat of cad and checks it in.
func (m *lockTimer) checkoutAndClose(round int, user string) {
	m.apply(request("default", 900_000+round, user, seatOf("cad")))
	m.apply(lease.CheckIn{Session: nthSession(900_000 + round), Close: true})
}

func (m *lockTimer) largePackage() lease.ApplyPolicy {
	m.setUp(install("default", "L", packageLines(1, lease.MaxPolicyReach/4000)...))
	p := policyFor("default", rulesPerUser(lease.RuleMax, "pkg", 4000)...)
	m.setUp(p)
	return p
}

func (m *lockTimer) cappedBookings() {
	m.setUp(install("default", "L", feature("cad", 10_000)))
	p := policyFor("default", rule(lease.RuleMax, "cad", group("farm"), 5000))
	p.Policy.Groups = []lease.PolicyGroup{{Name: "farm", Members: []string{"u*"}}}
	m.setUp(p)
	for i := range 5000 + lease.MaxQueue - 1 {
		c := lease.MakeBooking{Tenant: "default", ID: fmt.Sprint("job", i), Items: []lease.Item{seatOf("cad")}, For: day, Only: lease.Principal{User: fmt.Sprint("u", i)}}
		if i < 5000 {
			m.setUp(c)
		} else {
			mustQueue(m.B, m.ledger, lease.HoldBooking{MakeBooking: c, Wait: time.Minute})
		}
	}
}

// overlappingReservations creates 250 groups with reserved seats, and 5,000 leases whose users are in three groups each.
func (m *lockTimer) overlappingReservations() (refs []lease.Ref) {
	const groups, users = 250, 1000
	m.setUp(install("default", "L", feature("cad", 10_000)))
	p := policyFor("default")
	for g := range groups {
		p.Policy.Groups = append(p.Policy.Groups, lease.PolicyGroup{Name: fmt.Sprint("g", g)})
		p.Policy.Rules = append(p.Policy.Rules, rule(lease.RuleReserve, "cad", group(fmt.Sprint("g", g)), 21))
	}
	for u := range users {
		for _, g := range []int{u % groups, u / 4, u * 7 / 3 % groups} {
			p.Policy.Groups[g].Members = append(p.Policy.Groups[g].Members, fmt.Sprint("u", u))
		}
	}
	for i := range 5000 {
		refs = append(refs, m.ledger.Apply(1, request("default", i, fmt.Sprint("u", i%users), seatOf("cad"))).Leases[0].Ref)
	}
	m.setUp(p)
	return refs
}

// waiters lets one session hold all seats of some features, and fills their wait queues.
func (m *lockTimer) waiters(items int, rules ...lease.Rule) (release lease.Command) {
	lines := features("f", items)
	var all, each []lease.Item
	for i := range lines {
		lines[i].Count = lease.MaxQueue
		all, each = append(all, lease.Item{Feature: lines[i].Feature, Count: lease.MaxQueue}), append(each, seatOf(lines[i].Feature))
	}
	m.setUp(install("default", "L", lines...))
	m.setUp(request("default", 0, "holder", all...))
	m.setUp(policyFor("default", rules...))
	for i := range lease.MaxQueue {
		c := request("default", 1+i, fmt.Sprint("u", i%500), each...)
		c.Wait = time.Hour
		mustQueue(m.B, m.ledger, c)
	}
	return lease.CheckIn{Session: nthSession(0), Close: true}
}

// serve returns a benchmark round that measures 20 commands while the ledger works through the wait queue. The first round
// starts by applying the release command, which frees the seats.
func (m *lockTimer) serve(release lease.Command) func(round int) {
	return func(round int) {
		if round == 0 {
			m.apply(release)
		}
		for range 20 {
			m.apply(lease.Tick{})
		}
	}
}

// editions installs licenses for many variants of cad and for one seat of mesh. One session holds the mesh seat, and the
// queue is filled with requests that wait for both features.
func (m *lockTimer) editions(pools, seats int, rules ...lease.Rule) {
	for first := 0; first < pools; first += lease.MaxEntitlements {
		var lines []lease.Entitlement
		for i := first; i < min(pools, first+lease.MaxEntitlements); i++ {
			e := feature("cad", seats)
			e.Serial = fmt.Sprint("cad-", i)
			e.Variant = fmt.Sprint("edition", i)
			lines = append(lines, e)
		}
		m.setUp(install("default", fmt.Sprint("L", first), lines...))
	}
	m.setUp(install("default", "M", feature("mesh", 1)))
	m.setUp(policyFor("default", rules...))
	m.setUp(request("default", 0, "holder", seatOf("mesh")))
	for n := 1; n < lease.MaxQueue; n++ {
		mustQueue(m.B, m.ledger, waiterForEditions(n))
	}
}

func waiterForEditions(n int) lease.Checkout {
	c := request("default", n, fmt.Sprint("u", n), seatOf("cad"), seatOf("mesh"))
	c.Wait = time.Hour
	return c
}

// continueQueue measures the next three commands, which continue to serve the waiters that earlier commands did not get to.
func (m *lockTimer) continueQueue() {
	for range 3 {
		m.apply(lease.Tick{})
	}
}

// editionCases returns the benchmark cases in which a full queue waits for a feature with many pools.
func editionCases(name string, pools, seats int, rules ...lease.Rule) []limitCase {
	with := func(operation string, run func(m *lockTimer, round int)) limitCase {
		return limitCase{name + "-" + operation, func(m *lockTimer) func(int) {
			m.editions(pools, seats, rules...)
			return func(round int) {
				run(m, round)
				m.continueQueue()
			}
		}}
	}
	return []limitCase{
		with("unrelated-license", func(m *lockTimer, round int) { m.apply(install("default", "U", feature("paint", 1+round))) }),
		with("license", func(m *lockTimer, round int) { m.apply(install("default", "U", feature("cad", 1+round))) }),
		with("policy", func(m *lockTimer, round int) { m.reapply(policyFor("default", rules...), round) }),
		with("check-in", func(m *lockTimer, round int) { m.apply(lease.CheckIn{Session: nthSession(round)}) }),
		with("new-waiter", func(m *lockTimer, _ int) {
			m.locked(func() { mustQueue(m.B, m.ledger, waiterForEditions(lease.MaxQueue)) })
			m.apply(lease.Leave{Session: nthSession(lease.MaxQueue)})
		}),
		with("status", func(m *lockTimer, _ int) { m.locked(func() { m.ledger.Pools("default") }) }),
		with("load", func(m *lockTimer, _ int) {
			m.locked(func() {
				if _, err := reloaded(m.ledger); err != nil {
					m.Fatal(err)
				}
			})
		}),
	}
}

// mirroredEditions sets up 200 pools whose seat counts come from a third-party license server, and a full queue that waits for
// those pools and for a seat of mesh. It returns a benchmark round that changes the seat count of one pool.
func (m *lockTimer) mirroredEditions() func(round int) {
	var pools []lease.ExternalChange
	for i := range 200 {
		pool := cadPool(1)
		pool.Version = fmt.Sprint(1 + i)
		pools = append(pools, pool)
	}
	claim := m.ledger.Apply(1, claimBy("a")).Claim
	m.setUp(reportOf(claim, 0, pools...))
	m.editions(0, 0)
	return func(round int) {
		pools[0].Total++
		m.apply(reportOf(claim, uint64(1+round), pools[0]))
		m.continueQueue()
	}
}

// runningPrograms installs a license, and starts programs of different users that each take a seat of cad.
func (m *lockTimer) runningPrograms(n int, lines ...lease.Entitlement) {
	m.setUp(install("default", "L", lines...))
	for i := range n {
		m.setUp(request("default", i, fmt.Sprint("u", i), seatOf("cad")))
		m.ledger.TakeEvents()
	}
}

// A limitCase is a case of BenchmarkLimits. It prepares a ledger and returns a function that runs the measured operation once.
type limitCase struct {
	name    string
	prepare func(m *lockTimer) func(round int)
}

var limitCases = slices.Concat(
	otherLimitCases,
	fullEntryCases(),
	editionCases("200-pools", 200, 1),
	editionCases("4200-pools", 4200, 1),
	editionCases("4200-large-pools", 4200, 900, rulesPerUser(lease.RuleMax, "cad", 10)...),
)

var otherLimitCases = []limitCase{
	{"list-licenses", func(m *lockTimer) func(int) {
		for i := range 1000 {
			lines := features("f", 20)
			for k := range lines {
				lines[k].Supersedes = []string{lines[k].Feature}
			}
			m.setUp(install(fmt.Sprint("t", i), "L", lines...))
		}
		return func(int) {
			var view *lease.View
			m.locked(func() { view = m.ledger.Freeze() })
			view.LicensesOf("")
		}
	}},
	{"policy-check", func(m *lockTimer) func(int) {
		p := m.largePackage().Policy
		return func(int) {
			var view *lease.View
			m.locked(func() { view = m.ledger.Freeze() })
			view.ExplainPolicy(p)
		}
	}},
	{"policy-check-holders", func(m *lockTimer) func(int) {
		m.runningPrograms(20000, feature("cad", 20000))
		rules := slices.Concat(rulesPerUser(lease.RuleMax, "cad", 1800), rulesPerUser(lease.RuleReserve, "cad", lease.MaxReservations))
		for i := range 2000 {
			rules = append(rules, rule(lease.RuleInclude, "cad", user(fmt.Sprint("u", i)), 0))
		}
		p := policyFor("default", rules...).Policy
		return func(int) {
			var view *lease.View
			m.locked(func() { view = m.ledger.Freeze() })
			view.ExplainPolicy(p)
		}
	}},
	{"package-policy", func(m *lockTimer) func(int) {
		p := m.largePackage()
		return func(round int) { m.reapply(p, round) }
	}},
	{"package-reservations", func(m *lockTimer) func(int) {
		m.setUp(install("default", "L", packageLines(3, 1024)...))
		p := policyFor("default", rulesPerUser(lease.RuleReserve, "pkg", lease.MaxReservations)...)
		return func(round int) { m.reapply(p, round) }
	}},
	{"small-tenant-change", func(m *lockTimer) func(int) {
		m.largePackage()
		return func(round int) {
			m.apply(install("small", "L", feature("cad", 1+round)))
			m.reapply(policyFor("small", rulesPerUser(lease.RuleMax, "cad", 1)...), round)
		}
	}},
	{"large-site-change", func(m *lockTimer) func(int) {
		p := addLargeSite(m.B, m.ledger)
		return func(round int) {
			m.reapply(p, round)
			m.apply(install("default", "M", feature("cad", 1+round)))
		}
	}},
	{"large-site-status", func(m *lockTimer) func(int) {
		m.setUp(addLargeSite(m.B, m.ledger))
		return func(int) { m.locked(func() { m.ledger.Pools("default"); m.ledger.Raised("default") }) }
	}},
	{"largest-license", func(m *lockTimer) func(int) {
		c := install("default", "L", packageLines(lease.MaxLicenseLines/1000, 1000)...)
		return func(int) {
			m.apply(c)
			m.apply(lease.RemoveLicense{Tenant: "default", ID: "L"})
		}
	}},
	{"largest-tenant", func(m *lockTimer) func(int) {
		var last lease.Command
		for i := range lease.MaxTenantLines / 1000 {
			last = install("default", fmt.Sprint("L", i), features(fmt.Sprint("f", i, "-"), 1000)...)
			m.setUp(last)
		}
		return func(int) { m.apply(last) }
	}},
	{"beside-superseding-entries", func(m *lockTimer) func(int) {
		for i := range lease.MaxTenantLines/1000 - 1 {
			lines := make([]lease.Entitlement, 1000)
			for k := range lines {
				lines[k] = feature("cad", 1)
				lines[k].Serial = fmt.Sprint("cad-", i, "-", k)
				lines[k].Supersedes = []string{"cad"}
			}
			m.setUp(install("default", fmt.Sprint("L", i), lines...))
		}
		return func(round int) { m.apply(install("default", "U", feature("paint", 1+round))) }
	}},
	{"beside-entries-in-grace", func(m *lockTimer) func(int) {
		for i := range lease.MaxTenantLines/1000 - 1 {
			lines := make([]lease.Entitlement, 1000)
			for k := range lines {
				lines[k] = during(feature("cad", 1), -366+i%2*365, -1+i%2*365)
				lines[k].Serial = fmt.Sprint("cad-", i, "-", k)
			}
			m.setUp(install("default", fmt.Sprint("L", i), lines...))
		}
		return func(round int) { m.apply(install("default", "U", feature("cad", 1+round))) }
	}},
	{"renew-20000-leases", func(m *lockTimer) func(int) {
		cad := feature("cad", 20_000)
		m.runningPrograms(cad.Count, cad)
		return func(round int) { m.apply(install("default", "L", inVersion(cad, fmt.Sprint(2027+round)))) }
	}},
	{"trade-in-20000-leases", func(m *lockTimer) func(int) {
		m.runningPrograms(20_000, feature("cad", 20_000))
		return func(round int) {
			m.apply(install("default", "L", bundle(fmt.Sprint("suite", round), 20_000, true, component("cad", 1))))
		}
	}},
	{"check-in-after-reduced-renewal", func(m *lockTimer) func(int) {
		m.runningPrograms(20_000, feature("cad", 20_000))
		m.setUp(install("default", "L", next(feature("cad", 10_000))))
		return func(round int) { m.apply(lease.CheckIn{Session: nthSession(19_999 - round), Close: true}) }
	}},
	{"200-pools-mirror-report", (*lockTimer).mirroredEditions},
	{"oversized-at-version-4", func(m *lockTimer) func(int) {
		if err := m.ledger.SetLogVersion(4); err != nil {
			m.Fatal(err)
		}
		m.setUp(policyFor("default", rulesPerUser(lease.RuleMax, "pkg", 4000)...))
		c := install("default", "L", packageLines(15, 1000)...)
		return func(int) { m.apply(c) }
	}},
	{"capped-bookings-cancel", func(m *lockTimer) func(int) {
		m.cappedBookings()
		return func(round int) { m.apply(lease.CancelBooking{Tenant: "default", ID: fmt.Sprint("job", round)}) }
	}},
	{"capped-bookings-outsider", func(m *lockTimer) func(int) {
		m.cappedBookings()
		return func(round int) { m.checkoutAndClose(round, "ann") }
	}},
	{"reservations-checkout", func(m *lockTimer) func(int) {
		m.overlappingReservations()
		return func(round int) { m.checkoutAndClose(round, fmt.Sprint("u", round)) }
	}},
	{"reservations-kill", func(m *lockTimer) func(int) {
		refs := m.overlappingReservations()
		return func(round int) { m.apply(lease.Kill{Refs: refs[round%5*1000:][:1000]}) }
	}},
	{"serve-capped-waiters", func(m *lockTimer) func(int) {
		return m.serve(m.waiters(1, rulesPerUser(lease.RuleMax, "f0", 4000)...))
	}},
	{"serve-reserved-waiters", func(m *lockTimer) func(int) {
		return m.serve(m.waiters(1, rulesPerUser(lease.RuleReserve, "f0", lease.MaxReservations)...))
	}},
	{"linger-past-deadlines", func(m *lockTimer) func(int) {
		cad := feature("cad", 1000)
		cad.LingerMin = 2 * time.Hour
		m.setUp(install("default", "L", cad))
		for i := range cad.Count + lease.MaxQueue {
			c := request("default", i, fmt.Sprint("u", i), seatOf("cad"))
			if c.Wait = time.Hour; i < cad.Count {
				m.setUp(c)
			} else {
				mustQueue(m.B, m.ledger, c)
			}
		}
		return func(round int) { m.apply(lease.CheckIn{Session: nthSession(round)}) }
	}},
	{"serve-4-item-waiters", func(m *lockTimer) func(int) { return m.serve(m.waiters(4)) }},
	{"serve-64-item-waiters", func(m *lockTimer) func(int) { return m.serve(m.waiters(lease.MaxItems)) }},
}

// BenchmarkLimits reports the mean and the longest CPU time for which an operation holds the state machine's lock when several of
// the ledger's size limits are reached at once. ns/op also includes the work outside the lock. Run it with "make bench-limits".
func BenchmarkLimits(b *testing.B) {
	for _, c := range limitCases {
		for _, place := range []string{"alone", "beside"} {
			b.Run(c.name+"/"+place, func(b *testing.B) {
				m := &lockTimer{B: b, ledger: ledgerAtStartDate(), index: 1}
				for i := 1; i <= 5 && place == "beside"; i++ {
					addBusyTenant(b, m.ledger, fmt.Sprint("busy", i), i*1_000_000, 20_000)
				}
				run := c.prepare(m)
				runtime.GC()
				runtime.LockOSThread()
				defer runtime.UnlockOSThread()
				for round := 0; b.Loop(); round++ {
					run(round)
				}
				b.ReportMetric(m.total.Seconds()*1000/float64(m.steps), "mean-lock-ms")
				b.ReportMetric(m.worst.Seconds()*1000, "max-lock-ms")
			})
		}
	}
}
