package main

import "slices"

// mutants is the table of all mutants. To add one, name a piece of a function body that
// occurs once in its file, the text that replaces it, and the tests that must then fail.
var mutants = slices.Concat(single, ruleFixes, poolFixes, contractChecks, namedChecks, nameComparisons, lingeringFixes, replaceChecks, previewChecks, []mutant{
	combine("expire-unchecked", "leases are reclaimed early, with no check of epoch, term, token or revision",
		"epoch", "term", "expire-token", "expire-rev", "expire-time"),
	combine("dedupe-by-connection", "a request that is repeated on another connection takes effect again",
		"seq", "stale-seq", "reattach"),
})

var single = []mutant{
	// Sessions and leases.
	{
		name: "expire-time", what: "a lease is reclaimed before its grace period is over",
		edits: []edit{
			{"lease/expiry.go", "DueBy(ld.Now(), limit, dueStep, ld.leaseDue)", "DueBy(ld.Now().Add(1e9), limit, dueStep, ld.leaseDue)"},
			{"lease/expiry.go", "case ld.leaseDue(slot) > ld.Now():", "case false:"},
		},
		tests: []test{model, simulator("L4", "")},
	},
	{
		name: "expire-rev", what: "an expiry ignores a renewal that came first",
		edits: []edit{{"lease/expiry.go", "case ld.sessions.At(l.Session).Rev != c.Rev && ld.pinAt(slot) == nil:", "case false:"}},
		tests: []test{model, simulator("L4", "")},
	},
	{
		name: "expire-token", what: "an expiry ignores the fencing token of the lease",
		edits: []edit{{"lease/expiry.go", "case l.Token != c.Token:", "case false:"}},
		tests: []test{model, simulator("L4", "")},
	},
	{
		name: "seq", what: "a repeated request takes effect again",
		edits: []edit{{"lease/session.go", "case seq == 0:", "case true:"}},
		tests: []test{model, simulator("I1", "")},
	},
	{
		name: "stale-seq", what: "a request with an old sequence number takes effect",
		edits: []edit{{"lease/session.go", "case seq < s.Seq:", "case false:"}},
		tests: []test{model, simulator("I2", "")},
	},
	{
		name: "incarnation", what: "an old incarnation of a session is not fenced",
		edits: []edit{{"lease/session.go", "case incarnation != 0 && incarnation < s.Incarnation:", "case false:"}},
		tests: []test{model, simulator("I2", "")},
	},
	{
		name: "closed", what: "a closed session is forgotten immediately",
		edits: []edit{{"lease/session.go", "s.Leases == 0 && s.ephemeral()", "s.Leases == 0"}},
		tests: []test{model, simulator("I1", "")},
	},
	{
		name: "reattach", what: "a session gets a second lease on a feature that it holds",
		edits: []edit{{"lease/checkout_plan.go", "held := ld.heldBy(req.row, it); held != 0", "held := ld.heldBy(req.row, it); false"}},
		tests: []test{model, simulator("L1", "")},
	},
	{
		name: "capacity", what: "a pool grants one seat more than it has",
		edits: []edit{{"lease/admit.go", "seats-int(ld.pools.At(i).Charged)", "seats+1-int(ld.pools.At(i).Charged)"}},
		tests: []test{model, policies, simulator("L1", "")},
	},
	{
		name: "token", what: "fencing tokens do not increase",
		edits: []edit{{
			"lease/checkout.go",
			"t = max(t, ld.pools.At(u.pool).Seats.At(number).Last+1)\n\t\t}\n\t}",
			"t = max(t, ld.pools.At(u.pool).Seats.At(number).Last+1)\n\t\t}\n\t}\n\tt = Token(ld.leaseIndex.liveCount() + 1)",
		}},
		tests: []test{model, simulator("L3", "")},
	},
	{
		name: "release", what: "a check-in frees no seats",
		edits: []edit{{"lease/release.go", "ld.acceptOffer(l)", "continue"}},
		tests: []test{model, simulator("L7 I4 U1", "")},
	},
	{
		// The map is large because a small one iterates in nearly the same order everywhere.
		name: "order", what: "a check-in releases leases in map order, which differs between replicas",
		edits: []edit{{
			"lease/release.go",
			"if len(c.Refs) == 0 {\n\t\t\treturn slots, nil",
			"set := make(map[leaseSlot]bool, 64)\nfor _, slot := range slots { set[slot] = true }\nslots = nil\nfor slot := range set { slots = append(slots, slot) }\nif len(c.Refs) == 0 { return slots, nil",
		}},
	},
	{
		name: "heard", what: "a session that renews in time loses its shared seat",
		edits: []edit{{"lease/share.go", "case p == nil:\n\t\treturn ld.deadlineOf(slot)", "case p == nil: return 0"}},
		tests: []test{model},
	},
	{
		name: "silent", what: "the seat of a replaced session is freed before its grace period is over",
		edits: []edit{{"lease/share.go", "if ld.lingers(slot) {\n\t\tld.release(", "if true { ld.release("}},
		tests: []test{model},
	},
	{
		name: "linger", what: "a lingering seat is freed immediately",
		edits: []edit{{"lease/release.go", "if kept.End <= ld.Now() {", "if true {"}},
		tests: []test{{pkg: "lease", run: "^TestLingeringSeatCanBeReusedOnlyByTheUserWhoCheckedItIn$"}, ruledSimulator("L4")},
	},

	// Licenses.
	{
		name: "calendar-hold", what: "a jump of the wall clock moves the license calendar immediately",
		edits: []edit{{"lease/calendar.go", "if h.Calendar == 0 {", "if true {"}},
		tests: []test{model},
	},
	{
		name: "carry", what: "seats in use under a replaced license do not count against the new one",
		edits: []edit{{"lease/admit.go", "ld.ownSeats(i)-heldBack)", "ld.ownSeats(i))"}},
		tests: []test{licenseChanges},
	},
	{
		name: "draw", what: "the tokens or suite seats that pay for a lease do not follow its size",
		edits: []edit{{"lease/draw.go", "if need == have {", "if need == have || have > 0 && need > 0 {"}},
		tests: []test{listings, ruledSimulator("L1")},
	},

	// Policies.
	{
		name: "held", what: "returned seats still count against caps and reservations",
		edits: []edit{{
			"lease/policy_admit.go",
			"x.postNamed(n, who.Principal)\n\t}",
			"x.postNamed(n, who.Principal)\n}\nif n < 0 { return }",
		}},
		tests: []test{policies},
	},
	{
		name: "reserve", what: "reserved seats are granted to other users",
		edits: []edit{{"lease/policy_reserve.go", "if x == nil || x.shortfall() == 0 {\n\t\treturn n", "if true { return n"}},
		tests: []test{policies, queue},
	},
	{
		name: "reserve-first", what: "MAX and INCLUDE rules deny users their own reserved seats",
		edits: []edit{{"lease/policy_admit.go", "if n == 0 || len(x.reserve) == 0 || req.probe {", "if true {"}},
		tests: []test{policies, queue},
	},
	{
		name: "exclude", what: "EXCLUDE rules are ignored",
		edits: []edit{{"lease/policy_admit.go", "x.firstRule(RuleExclude, who.is); at >= 0", "x.firstRule(RuleExclude, who.is); false"}},
		tests: []test{policies, queue},
	},
	{
		name: "max", what: "MAX rules are ignored",
		edits: []edit{{"lease/policy_admit.go", "if u.seats > 0 && who.is.has(x.tenant.who[rule]) {", "if false {"}},
		tests: []test{policies, queue},
	},
	{
		name: "include", what: "INCLUDE rules are ignored",
		edits: []edit{{"lease/policy_admit.go", "if x.notIncluded(who.is) && (", "if false && ("}},
		tests: []test{policies, queue},
	},

	// Borrowing, the queue and bookings.
	{
		name: "quarantine", what: "a revoked borrowed seat is freed before the borrow period is over",
		edits: []edit{{
			"lease/borrow.go",
			"if p.Revoked {\n\t\treturn\n\t}",
			"if !p.Revoked { ld.release(slot, ReleasedByAdmin) }\nif true { return }",
		}},
		tests: []test{listings, ruledSimulator("L4 L2")},
	},
	{
		name: "lent-kept", what: "a check-in returns a borrowed seat",
		edits: []edit{
			{"lease/release.go", "return slot != 0 && ld.leases.At(slot).Session == session", "return slot != 0 && false"},
			{"lease/release.go", "ld.quarantine(slot)\n\t\treturn out", "if c == checkedIn { return ld.releaseMatched(slot, why, who) }\nld.quarantine(slot)\nreturn out"},
		},
		tests: []test{borrowing, listings},
	},
	{
		name: "overtake", what: "a new request overtakes the queue",
		edits: []edit{{"lease/queue_claims.go", "if ld.queue.empty() || req.moves {", "if true {"}},
		tests: []test{queue, ruledSimulator("Q2")},
	},
	{
		name: "serve", what: "free seats are not offered to the queue",
		edits: []edit{{"lease/queue_retry.go", "s.schedule(marks)", "s.schedule(nil)"}},
		tests: []test{queue},
	},
	{
		name: "offer", what: "an offer from the queue never expires",
		edits: []edit{{"lease/queue_serve.go", "ld.pin(slot, Pin{Kind: PinOffered, End: ld.Now().Add(ld.profileOf(slot).Lifespan)})", "_ = slot"}},
		tests: []test{queue, ruledSimulator("L4 L7")},
	},
	{
		name: "lack", what: "a queue entry that got one item does not wait for the next",
		edits: []edit{{"lease/queue_index.go", "if lacks(p.Items[p.Short]) {", "if true {"}},
		tests: []test{regression("TestWaiterThatAlreadyHoldsOneOfTwoFeaturesWaitsOnlyForTheSecond")},
	},
	{
		name: "booked", what: "booked seats are granted to other users",
		edits: []edit{{"lease/booking_index.go", "return x.kept[pool]", "return 0"}},
		tests: []test{queue},
	},

	// The state machine.
	{
		name: "epoch", what: "an entry from another epoch is applied",
		edits: []edit{{"fsm/fsm.go", "case e.Epoch != f.status.Epoch.Index,", "case false,"}},
		tests: []test{simulator("C5", "")},
	},
	{
		name: "term", what: "an entry from another Raft term is applied",
		edits: []edit{{"fsm/fsm.go", "l.Term != f.status.Epoch.Term:", "false:"}},
		tests: []test{simulator("C5", "stray-entries transfer crash-leader")},
	},
	{
		// The first entries are spared. Otherwise the nodes may detect the divergence and stop
		// serving before the chaos harness has installed its license.
		name: "stamp", what: "applying an entry reads the local clock",
		edits: []edit{{
			"fsm/fsm.go",
			"f.ledger.Advance(lease.Time(e.Stamp),",
			"now := lease.Time(e.Stamp)\nif l.Index > 30 { now = lease.Time(mutantUptime()) }\nf.ledger.Advance(now,",
		}},
	},
	{
		name: "dedupe-saved", what: "snapshots omit the last response of each session",
		edits: []edit{{
			"fsm/records.go",
			"m.kind.Session = x",
			"x.Seq, x.Last = 0, nil\nm.kind.Session = x",
		}},
		tests: []test{simulator("F1 I1 I2", "")},
	},

	// Cluster time, reads and storage.
	{
		name: "lost-time", what: "time during which the leader could not commit is counted later",
		edits: []edit{{"cluster/epoch_clock.go", "c.lost += t.Sub(limit)", ""}},
		tests: []test{simulator("C2/C4", "")},
	},
	{
		name: "rebase", what: "a new leader counts cluster time from its own start",
		edits: []edit{{"cluster/epoch_clock.go", "return clock{base: base,", "base = lease.Time(mono)\nreturn clock{base: base,"}},
		tests: []test{simulator("C1 C2 C3", "")},
	},
	{
		name: "monotonic", what: "cluster time follows the leader's wall clock",
		edits: []edit{{"cluster/epoch_clock.go", "return c.Mono()", "return time.Duration(c.Wall().UnixNano())"}},
		tests: []test{simulator("C2", "")},
	},
	{
		name: "verify-read", what: "a node serves consistent reads without verifying that it is the leader",
		edits: []edit{{
			"cluster/read.go",
			"e := n.current.Load()\n\tif e == nil || n.stopping.Load() {\n\t\treturn fsm.Status{},",
			"if n.fsm.Status().Epoch.Node == n.id { return n.ReadStale(fn), nil }\ne := n.current.Load()\nif e == nil || n.stopping.Load() { return fsm.Status{},",
		}},
		tests: []test{simulator("R2", "deaf-transfer")},
	},
	{
		name: "sync", what: "log entries are acknowledged without a sync",
		edits: []edit{{"cluster/storage/journal.go", "return syncData(f.File)", "return nil"}},
	},
	{
		name: "own-write", what: "the leader applies an entry before its own disk has it",
		edits: []edit{{"cluster/storage/log_parallel.go", "for len(p.queue) > 0 && p.queue[0].Index <= index {", "for false {"}},
		tests: []test{simulator("F1 L2 I1 L3", diskFaults)},
	},
	{
		name: "own-commit", what: "the leader announces a commit before its own disk has the entry",
		edits: []edit{{"cluster/storage/log_parallel.go", "commit = min(commit, p.queue[0].Index-1)", ""}},
		// The simulator also catches this mutant as a violation of F1, but only after more than a thousand seeds.
		tests: []test{{pkg: "cluster/storage", run: "^TestLeaderCanReadItsLogEntriesBeforeTheyAreOnDisk$", want: "want none: nothing is written"}},
	},
	{
		name: "reverted", what: "a reverted node votes for a candidate that lacks committed entries",
		edits: []edit{{"cluster/revert.go", "return p == nil || !last.Before(p.Committed)", "_ = p\nreturn true"}},
		tests: []test{simulator("C8 F1", "revert")},
	},
	{
		name: "forked", what: "nodes on different sides of a fork exchange Raft messages",
		edits: []edit{{"cluster/forks.go", "return r.forked || r.conflict != 0", "return false"}},
		tests: []test{{pkg: "cluster/sim", run: "^TestQuorumKeepsServingWhenNodesWithDivergentEntriesReturn$", want: "violated: K"}},
	},
	{
		name: "identity", what: "a node with an empty data directory keeps its old identity",
		edits: []edit{{"cluster/storage/identity.go", "rand.Read(random[:])", ""}},
	},

	// Slow and degraded nodes.
	{
		name: "hand-over", what: "a degraded leader keeps its leadership",
		edits: []edit{{"cluster/successor.go", "own := n.degradation.standing()", "own := standing{}"}},
		tests: []test{{pkg: "cluster", run: "^TestLeaderWithADegradedAPIHandsOverAndIsNamed$", want: "still leads"}},
	},
	{
		name: "longer-elections", what: "elections that fail do not get longer",
		edits: []edit{{"cluster/elections.go", "timeout = max(timeout, min(2*timeout, maxElectionTimeout))", ""}},
		tests: []test{{pkg: "cluster", run: "^TestSlowDisksElectALeader$", want: "a leader is serving"}},
	},

	// The simulator's client.
	{
		name: "send-time", what: "a client counts its deadline from the response instead of the request",
		edits: []edit{{"cluster/sim/client.go", "h.belief.Confirm(sent, l.Remaining, l.Grace)", "h.belief.Confirm(c.now(), l.Remaining, l.Grace)"}},
		tests: []test{simulator("L2", "weather cut-clients-from-leader slow-hand-over hang-disk")},
	},
	{
		name: "suspend", what: "a client's clock stops while its machine is suspended",
		edits: []edit{{"cluster/sim/client.go", "lease.Instant(float64(r) * c.rate)", "lease.Instant(float64(r-c.slept) * c.rate)"}},
		tests: []test{simulator("L2", "")},
	},
}

// The property-based tests that several mutants name.
var (
	model          = naiveModel("sessions")
	policies       = naiveModel("policies")
	queue          = naiveModel("queue")
	borrowing      = invariant("borrowing")
	licenseChanges = invariant("license-changes")
	listings       = invariant("listings")
)

// naiveModel selects one part of the naive model in package lease, with its fixed seeds.
func naiveModel(name string) test {
	return test{pkg: "lease", run: "^TestLedgerAgreesWithANaiveModel$/^" + name + "$", want: "reproduce with"}
}

const diskFaults = "hang-disk crash-leader crash-node isolate-node halves power-fail"

// simulator searches for a violation of one of the invariants, under the given faults or
// under all faults. Both lists are separated by spaces.
//
// The search stops at the first violation. The first few seeds catch most mutants, but the
// rarest needs about a hundred, and goroutine scheduling varies between runs: a limit of 600
// seeds was too low in two of thirteen runs.
func simulator(invariants, faults string) test {
	return test{pkg: "cluster/sim", run: "^TestSearchFindsNoViolation$", want: " violates ",
		args: []string{"-search-seeds=5000", "-search-invariants=" + invariants, "-search-faults=" + faults}}
}

// ruledSimulator searches in worlds with policies, a queue, bookings and borrowing.
func ruledSimulator(invariants string) test {
	t := simulator(invariants, "")
	t.args = append(t.args, "-search-ruled")
	return t
}

// combine returns a mutant for the chaos harness with the edits of several others.
func combine(name, what string, parts ...string) mutant {
	combined := mutant{name: name, what: what}
	for _, part := range parts {
		i := slices.IndexFunc(single, func(m mutant) bool { return m.name == part })
		if i < 0 {
			panic("mutant " + name + " includes the unknown mutant " + part)
		}
		combined.edits = append(combined.edits, single[i].edits...)
	}
	return combined
}
