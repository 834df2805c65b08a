package lease

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// This file finds the current holders, waiting requests and booked jobs that a policy would deny.

// namedHolders limits the names in one finding.
const namedHolders = 5

// withPolicy returns a copy of the ledger that has only the given policy, counts no seats under its rules, and has an
// empty wait queue. The copy shares the tables and the other indexes.
func (ld *Ledger) withPolicy(t *tenantRules) *Ledger {
	trial := *ld
	trial.queue = queueIndex{}
	trial.compiled = compiledPolicies{tenants: map[string]*tenantRules{t.policy.Tenant: t}}
	trial.compilePools(t.policy.Tenant)
	return &trial
}

// postHolders counts the seats in use and the booked seats of a ledger from View.withPoolsOf, under the rules that withPolicy
// has given it.
func (ld *Ledger) postHolders(tenant string) {
	t := ld.compiled.tenants[tenant]
	ld.groupFamilies(tenant)
	t.setRecounting(true)
	for slot := range ld.eachCharge {
		ld.postCharge(slot, 1, matched{})
	}
	for slot := range ld.eachDraw {
		ld.postDraw(slot, 1, matched{})
	}
	for _, r := range ld.eachBooking {
		for k := range r.Lines {
			ld.postBookedLine(r, &r.Lines[k], 1)
		}
	}
	t.setRecounting(false)
}

// The kinds of clients that a policy can deny.
const (
	deniedHolder = iota
	deniedWaiter
	deniedJob
	deniedKinds
)

// denials has the names of the denied clients, by their kind and by the rule that denies them. The rule is nil for a user
// who only lacks a place.
type denials map[*Rule]*[deniedKinds]map[string]bool

func (d denials) add(r *Refusal, kind int, who Principal) {
	if d[r.Rule] == nil {
		d[r.Rule] = &[deniedKinds]map[string]bool{{}, {}, {}}
	}
	d[r.Rule][kind][nameOf(who)] = true
}

// refusalByPolicy returns the refusal that a probe would get even if all seats were free, or nil.
func (ld *Ledger) refusalByPolicy(probe *request, u usage) *Refusal {
	x := ld.rulesOf(u.pool)
	if x == nil {
		return nil
	}
	exceeded := func(rule uint16) bool { return probe.who.is.has(x.tenant.who[rule]) && u.seats > x.capLimit(rule) }
	if !slices.ContainsFunc(x.rules[RuleMax], exceeded) { // reused seats skip the caps, which are slow if there are thousands
		u.reused = u.seats
		u.seats = 0
	}
	r := ld.admitByPolicy(probe, x, u, nil).Refusal
	if r == nil || !r.Final { // a refusal that is not final leaves the client its reserved seats
		return nil
	}
	return r
}

// refusalOfJob returns the refusal that the job of a booked item would get from the policy, or nil.
func (ld *Ledger) refusalOfJob(r *BookingRecord, l *BookedLine) *Refusal {
	probe := request{who: ld.match(r.Tenant, r.booker()), books: &MakeBooking{}}.asProbe()
	count := l.wanted().Count
	refusal := ld.refusalByPolicy(&probe, usage{pool: l.pool(), seats: count})
	if refusal == nil && l.payer() != 0 {
		refusal = ld.refusalByPolicy(&probe, usage{pool: l.payer(), seats: ld.pools.At(l.pool()).Draw.cost(count), pays: true})
	}
	return refusal
}

// deniedClients returns the holders, waiting requests and booked jobs that the policy of a tenant would deny. The receiver
// must come from withPolicy.
func (ld *Ledger) deniedClients(tenant string) denials {
	denied := denials{}
	try := func(req request, u usage) {
		probe := req.asProbe()
		if r := ld.refusalByPolicy(&probe, u); r != nil {
			denied.add(r, deniedHolder, req.who.Principal)
		}
	}
	ld.eachCharge(func(charge chargeSlot, ch *chargeRow) bool {
		for _, slot := range ld.members(charge) {
			if ld.rulesOf(ch.Pool) != nil {
				try(request{who: ld.matchHolder(slot)}, usage{pool: ch.Pool, seats: int(ld.leases.At(slot).Count)})
			}
		}
		return true
	})
	ld.eachDraw(func(slot drawSlot, d *drawRow) bool {
		for _, paid := range ld.leasesOn(slot) {
			if ld.rulesOf(d.Pool) != nil {
				try(request{who: ld.matchHolder(paid)}, usage{pool: d.Pool, seats: len(d.Seats), pays: true})
			}
		}
		return true
	})
	ld.eachBooking(func(_ bookingSlot, r *BookingRecord) bool {
		for i := 0; r.Tenant == tenant && i < len(r.Lines); i++ {
			if refusal := ld.refusalOfJob(r, &r.Lines[i]); refusal != nil {
				denied.add(refusal, deniedJob, r.booker())
			}
		}
		return true
	})
	for _, entry := range ld.eachEntry {
		if !entry.Cancelled && ld.owner(entry.session()).tenant() == tenant {
			ld.tryWaiter(tenant, entry, denied)
		}
	}
	return denied
}

// tryWaiter records a waiting request if all pools of one of its items would refuse it.
func (ld *Ledger) tryWaiter(tenant string, entry *QueueRecord, denied denials) {
	who := entry.Job.with(entry.Only)
	if who == (Principal{}) {
		who = ld.principalOf(entry.session())
	}
	probe := request{who: ld.match(tenant, who)}.asProbe()
	if entry.Books != "" {
		probe.books = &MakeBooking{}
	}
	for _, it := range entry.Items {
		var refusal *Refusal
		open := func(pool poolSlot) bool {
			r := ld.refusalByPolicy(&probe, usage{pool: pool, seats: it.Count})
			if r == nil && ld.lacksPlace(pool, who) {
				r = &Refusal{}
			}
			if r != nil && (refusal == nil || refusal.Rule == nil) {
				refusal = r
			}
			return r == nil
		}
		if pools, _ := ld.fittingPools(tenant, it); len(pools) > 0 && !slices.ContainsFunc(pools, open) {
			denied.add(refusal, deniedWaiter, who)
		}
	}
}

// warnOfDenied turns a finding into a warning that names the given clients, if there are any.
func (f *Finding) warnOfDenied(clients *[deniedKinds]map[string]bool) {
	if clients == nil {
		return
	}
	formats := [deniedKinds]string{"the next checkout of %s (%s)", "the waiting requests of %s (%s)", "the booked jobs of %s (%s)"}
	nouns := [deniedKinds]string{"current holder", "user", "user"}
	var parts []string
	for kind, set := range clients {
		if names := slices.Sorted(maps.Keys(set)); len(names) > 0 {
			list := someOf(names[:min(len(names), namedHolders)], len(names))
			parts = append(parts, fmt.Sprintf(formats[kind], Plural(len(names), nouns[kind]), list))
		}
	}
	now := "the policy would deny " + strings.Join(parts, " and ")
	if f.Severity == FindingWarning {
		now += "; " + f.Now
	}
	f.Severity = FindingWarning
	f.Now = now
	f.DeniesJobs = len(clients[deniedJob]) > 0
}
