package main

// ruleFixes each undo one correction of log version 5. Most must be caught by the fixed seeds of the
// property tests in fsm/invariants.
var ruleFixes = []mutant{
	// Bookings.
	{
		name: "booking-uncounted", what: "booked seats count toward no cap or reservation",
		edits: []edit{{"lease/policy_admit.go", "ld.applies(bookingsCountTowardPolicy) && ld.rulesOf(pool).countsHolders() && l.Used < l.Item.Count", "false"}},
		tests: []test{invariant("allocation"), invariant("book-then-checkout")},
	},
	{
		name: "booking-stranded", what: "a partly used booking stays on a replaced license",
		edits: []edit{{"lease/booking_seats.go", "ld.moveLine(slot, k)", "if line.Used == 0 { ld.moveLine(slot, k) }"}},
		tests: []test{invariant("jobs")},
	},
	{
		name: "booking-unshared", what: "the processes of a job do not share booked seats",
		edits: []edit{{"lease/checkout.go", "(p.booked.Seats == 0 || ld.applies(jobsShareBookedSeats))", "p.booked.Seats == 0"}},
		tests: []test{invariant("jobs")},
	},
	{
		name: "booking-joined", what: "anybody can share a job's booked seats",
		edits: []edit{{"lease/checkout_plan.go", "found, refusal := ld.findOpening(key, who)", "found, refusal := ld.findOpening(key, who)\nfor n := ld.Bookings; n > 0 && found.group == 0 && req.Booking == \"\"; n-- { key.job = n; found, refusal = ld.findOpening(key, who) }\nif req.Booking == \"\" { key.job = 0 }"}},
		tests: []test{invariant("jobs")},
	},
	{
		name: "booked-tokens", what: "booked tokens do not pay for token features",
		edits: []edit{{"lease/booking_seats.go", "line.Seats == 0 && p.Draw.costsTokens() && ld.applies(bookedTokensPay)", "false"}},
		tests: []test{invariant("jobs")},
	},
	{
		name: "booked-tokens-claimed", what: "waiters keep a job from its booked tokens",
		edits: []edit{{"lease/admit.go", "open == 0 || ld.limitedByPayer(pool)", "open == 0"}},
		tests: []test{invariant("jobs")},
	},
	{
		name: "hold-drops-waiter", what: "a hold without items drops a waiting booking",
		edits: []edit{{"lease/booking_wait.go", "c.Wait == 0 && ld.applies(extendedBookingKeepsWaiting)", "false"}},
		tests: []test{invariant("queue-order")},
	},

	// The identity of a job.
	{
		name: "job-all-rights", what: "a booking gives its job's rights for seats that were not booked",
		edits: []edit{{"lease/booking_job.go", "if ld.providesAll(req, unused, p) ||", "if true || ld.providesAll(req, unused, p) ||"}},
		tests: []test{invariant("job-rights")},
	},
	{
		name: "job-counted-twice", what: "a mirror looks for a job's lease under the job's user",
		edits: []edit{{"lease/mirror_jobs.go", "ld.principalOf(l.Session)", "ld.holderOf(lease)"}},
		tests: []test{invariant("mirrored-jobs")},
	},
	{
		name: "job-any-checkout", what: "any listed checkout takes a booking that names its job",
		edits: []edit{{"lease/mirror_jobs.go", "ld.jobNameOf(r.booker(), anyHost)", "only"}},
		tests: []test{invariant("mirrored-jobs")},
	},
	{
		name: "job-wrong-pool", what: "a job keeps a checkout of another pool after its own is listed",
		edits: []edit{{"lease/mirror_jobs.go", "ld.findMisplaced(m, g, elsewhere)", ""}},
		tests: []test{regression("TestThirdPartyCheckoutIsNotMatchedToAJobThatUsesAnotherVersion")},
	},

	// Bookings of a feature with several pools.
	{
		name: "twice-waits", what: "a request that lists a feature twice waits for seats",
		edits: []edit{{"lease/checkout_plan.go", "cmp.Or(ld.refuseRepeatedItems(req), p.refusal)", "cmp.Or(p.refusal)"}},
		tests: []test{regression("TestAllCommandsRefuseAFeatureThatIsListedTwice")},
	},
	{
		name: "booking-other-edition", what: "a renewal moves a booking to another edition",
		edits: []edit{{"lease/booking_seats.go", "ld.pools.At(i).Continues(&old.PoolKey)", "ld.pools.At(i).Vendor == old.Vendor"}},
		tests: []test{regression("TestSeatsBookedForAJobKeepTheirEditionWhenTheLicenseIsRenewed")},
	},

	// Renewals that change the variant.
	{
		name: "replaced-displaces", what: "the seats of a replaced variant take the room of its successor's programs",
		edits: []edit{{"lease/license_excess.go", "ld.pools.At(pool).ReplacedBy == nil {", "true {"}},
		tests: []test{regression("TestBorrowedSeatOfADroppedEditionDoesNotEvictUsersOfAnotherEdition")},
	},

	// Borrowing.
	{
		name: "borrow-checkin", what: "a check-in without a fencing token frees a borrowed seat",
		edits: []edit{
			{"lease/release.go", "r.Token == 0 && slot != 0 && ld.applies(checkInFindsBorrowedByID)", "false"},
			{"lease/release.go", "pin != nil && pin.Kind == PinBorrowed && c != returned", "pin != nil && pin.Kind == PinBorrowed && c != checkedIn && c != returned"},
		},
		tests: []test{invariant("borrowing")},
	},
	{
		name: "borrow-today", what: "borrowed seats need to fit only today's license",
		edits: []edit{{"lease/borrow.go", "if date < now ||", "if date != now ||"}},
		tests: []test{invariant("borrowing")},
	},
	{
		name: "borrow-payer", what: "borrowed seats need not fit the tokens that pay for them",
		edits: []edit{{"lease/admit.go", "if req.borrow > 0 {", "if req.borrow > 0 && !u.pays {"}},
		tests: []test{invariant("borrowing")},
	},
	{
		name: "borrow-siblings", what: "seats that were borrowed under a replaced license do not count",
		edits: []edit{{"lease/borrow.go", "ld.poolIndex.hasSiblings(u.pool) {", "false {"}},
		tests: []test{invariant("borrowing")},
	},
	{
		name: "borrow-renewal", what: "a borrow is renewed without a check",
		edits: []edit{{"lease/borrow.go", "refusal = ld.admitHeld(&req, slot)", "refusal = nil"}},
		tests: []test{invariant("borrowing")},
	},
	{
		name: "borrow-low-payer", what: "borrow_low_water ignores suites and tokens",
		edits: []edit{{"lease/borrow.go", "lowWater == nil ||", "lowWater == nil || u.pays ||"}},
		tests: []test{invariant("borrowing")},
	},

	// Vendor terms.
	{
		name: "kill-terms", what: "kill ignores the signed linger and minimum checkout",
		edits: []edit{{"lease/release.go", "kept.Kind = PinKilled", "kept.End = 0"}},
		tests: []test{invariant("vendor-terms")},
	},
	{
		name: "kill-reused", what: "a user reuses its killed seat while the seat is still in use",
		edits: []edit{{"lease/release.go", "kept.Kind = PinKilled", "kept.Kind = PinLingering"}},
		tests: []test{invariant("vendor-terms")},
	},
	{
		name: "return-terms", what: "an early return ignores the signed terms",
		edits: []edit{{"lease/release.go", "if kept.End <= ld.Now() {", "if kept.End <= ld.Now() || c == returned {"}},
		tests: []test{invariant("vendor-terms")},
	},
	{
		name: "idle-terms", what: "an idle timeout ignores the signed terms",
		edits: []edit{{"lease/release.go", "if kept.End <= ld.Now() {", "if kept.End <= ld.Now() || c == idled {"}},
		tests: []test{invariant("vendor-terms")},
	},
	{
		name: "lease-time", what: "a policy exceeds the signed maximum lease time",
		edits: []edit{{"lease/policy_settings.go", "t.MaxLeaseTime == 0", "true"}},
		tests: []test{invariant("vendor-terms")},
	},
	{
		name: "payer-terms", what: "the signed terms of license tokens do not bind the features that they pay for",
		edits: []edit{{"lease/release.go", "payer != 0 && ld.applies(termsOfPayersApply)", "payer != 0 && false"}},
		tests: []test{invariant("vendor-terms")},
	},
	{
		name: "borrow-reclaim", what: "an operator reclaims a borrowed seat although the license forbids it",
		edits: []edit{{"lease/borrow.go", ".NoBorrowReclaim", ".NoBorrowReclaim && false"}},
		tests: []test{invariant("vendor-terms")},
	},
	{
		name: "reclaim-alarm", what: "no alarm reports that killed seats were granted again",
		edits: []edit{{"lease/session_heartbeat.go", "excess > 0 {", "false {"}},
		tests: []test{invariant("vendor-terms")},
	},

	// Tokens, suites and caps.
	{
		name: "payer-overdraft", what: "token and suite features cannot use the payer's overdraft",
		edits: []edit{{"lease/pool_totals.go", "ld.seatsOf(payer) * p.Draw.Per", "ld.poolIndex.total(payer) * p.Draw.Per"}},
		tests: []test{invariant("forms")},
	},
	{
		name: "payer-overdraft-flag", what: "a lease does not show its payer's overdraft",
		edits: []edit{{"lease/lease.go", "x.Overdraft || ld.isOverdraft(groupOfDraw(draw), ld.draws.At(draw).Seats)", "x.Overdraft || false"}},
		tests: []test{invariant("allocation")},
	},
	{
		name: "token-linger", what: "a token feature does not reuse its lingering seats",
		edits: []edit{{"lease/checkout_plan.go", "payer != 0 && !ld.poolIndex.valid(payer)", "payer != 0"}},
		tests: []test{invariant("lingering")},
	},
	{
		name: "suite-linger", what: "a suite does not reuse its lingering seats",
		edits: []edit{{"lease/checkout_plan.go", "ld.planSuiteLingering(p, req, earlier)", ""}},
		tests: []test{invariant("lingering")},
	},
	{
		name: "payer-rules-last", what: "a lack of seats hides a cap on the payer",
		edits: []edit{{"lease/checkout_plan.go", " || d.Reason == NoSeats && paid.Reason != NoSeats", ""}},
		tests: []test{invariant("forms")},
	},
	{
		name: "cap-plus-reserve", what: "one request adds its reservation to its cap",
		edits: []edit{{"lease/policy_admit.go", "\t\tn += u.seats\n\t}\n\tif n > limit {", "\t\tn += u.seats\n\t}\n\tif n = ld.outsideReservations(req, x, uses); n > limit {"}},
		tests: []test{invariant("allocation")},
	},
	{
		name: "cap-first-only", what: "a request waits for one cap although it can never fit another",
		edits: []edit{{"lease/policy_admit.go", "d.Refusal != nil && d.Final {", "d.Refusal != nil {"}},
		tests: []test{invariant("book-then-checkout")},
	},

	// The queue.
	{
		name: "queue-deadlock", what: "a holder waits behind a request that needs its seats",
		edits: []edit{{"lease/queue_claims.go", "if ld.stalledBy(req)[x.entry] {", "if false {"}},
		tests: []test{invariant("queue-progress")},
	},
	{
		name: "queue-impossible", what: "a request that cannot be served in time blocks others",
		edits: []edit{{"lease/pin.go", "case p == nil || by.at == 0:", "case true:"}},
		tests: []test{invariant("queue-order")},
	},
	{
		name: "queue-cap-order", what: "later requests pass one that waits for the same cap",
		edits: []edit{{"lease/queue_claims.go", "len(waiters) == 0 || req.moves", "true"}},
		tests: []test{invariant("queue-order")},
	},
	{
		name: "queue-cap-place", what: "a request at a cap gets no place in the queue",
		edits: []edit{{"lease/queue.go", "len(plans) == 0 || plans[len(plans)-1].cap == 0", "true"}},
		tests: []test{invariant("queue-order")},
	},
	{
		name: "queue-own-booking", what: "a step that waits inside its booking claims other seats",
		edits: []edit{{"lease/queue_claims.go", " && !ld.waitsInsideBooking(req)", ""}},
		tests: []test{invariant("queue-progress")},
	},
	{
		name: "queue-own-tokens", what: "a step that waits for its booked tokens claims other tokens",
		edits: []edit{{"lease/queue_claims.go", "pool == l.pool() &&", "pool == l.pool() && l.Item.Feature == it.Feature &&"}},
		tests: []test{invariant("queue-progress")},
	},
	{
		name: "queue-cancel", what: "a cancelled waiter keeps its claim",
		edits: []edit{{"lease/queue.go", "ld.depart(slot)\n\tp.Cancelled = true", "p.Cancelled = true"}},
		tests: []test{invariant("queue-order")},
	},
	{
		name: "queue-rivals", what: "the owners of a reservation are served out of order",
		edits: []edit{{"lease/queue_retry.go", "slices.SortFunc(s.round, compareWaiters)", "slices.SortFunc(s.round, func(x, y *waiter) int { return compareWaiters(y, x) })"}},
		tests: []test{regression("TestWaitersForReservedLicenseTokensAreServedInOrderAcrossFeatures")},
	},
	{
		name: "queue-freed", what: "seats that a served waiter frees skip earlier waiters",
		edits: []edit{{"lease/queue_retry.go", "return e.Kind == Ended", "return false"}},
		tests: []test{regression("TestFirstWaiterGetsTheSpareSeatWhenALingeringLeaseIsPartlyReused")},
	},
	{
		name: "queue-cap-filled", what: "a waiter keeps its claims after its cap has filled",
		edits: []edit{{"lease/queue_claims.go", "ld.markWaiter(x.waiter, true)", ""}},
		tests: []test{regression("TestWaiterStopsBlockingFreeSeatsWhenItsUserReachesTheSeatCap")},
	},
	{
		name: "queue-own-cap", what: "a waiter keeps its claims after its own session has filled its cap",
		edits: []edit{{"lease/queue_claims.go", " && slices.Contains(p.Items, r.item)", ""}},
		tests: []test{regression("TestWaiterStopsBlockingFreeSeatsWhenItsOwnSessionUsesUpItsCap")},
	},
	{
		name: "queue-cap-turn", what: "a waiter loses its turn at one cap when another fills",
		edits: []edit{{"lease/policy_admit.go", " || d.cap != 0 && d.cap == ld.claimedCap(req)", ""}},
		tests: []test{regression("TestWaiterBlockedByAHostCapIsNotOvertakenByLaterRequestsOfItsUser")},
	},
	{
		name: "queue-reopened", what: "a reservation that reopens does not serve its owner",
		edits: []edit{{"lease/policy_admit.go", "!x.counting && n < 0 && ld.applies(reservationsWakeWaiters)", "false"}},
		tests: []test{regression("TestWaiterGetsItsReservedSeatAfterItsUserChecksInAnotherVersion")},
	},
	{
		name: "queue-pinned", what: "a waiter keeps its claims after a borrow has put its seats out of reach",
		edits: []edit{{"lease/queue_marks.go", "return x.by.at < end", "return false"}},
		tests: []test{regression("TestWaiterStopsBlockingFreeSeatsOnceABorrowMakesItImpossibleToServeInTime")},
	},
	{
		name: "queue-closed-pool", what: "a waiter claims pools that it may not use",
		edits: []edit{{"lease/queue_scan.go", "!restricted && !k.accessDependsOnSeats()", "restricted || true"}},
		tests: []test{invariant("pool-access")},
	},
	{
		name: "queue-new-holder", what: "a holder is not served when another holder starts to wait",
		edits: []edit{{"lease/queue_claims.go", "ld.setHolder(session, held)", ""}},
		tests: []test{regression("TestSeatHolderOvertakesAWaiterIfTheQueueWouldOtherwiseDeadlock")},
	},
	{
		name: "queue-unbounded", what: "one command does all the queue work of a license change",
		edits: []edit{{"lease/queue_retry.go", "work < limit &&", "limit > 0 &&"}},
		tests: []test{regression("TestLongQueueIsServedInOrderOverSeveralCommandsAfterSeatsAreAdded")},
	},
	{
		name: "queue-unbooked", what: "a job keeps its claims after its booking has ended",
		edits: []edit{{"lease/booking.go", "ld.reviewJob(bookingKey{x.Tenant, x.ID})", ""}},
		tests: []test{regression("TestCancelingTheSeatsSetAsideForAJobDropsItsQueuedRequest")},
	},
	{
		name: "borrow-component", what: "borrowed components exceed the count of their suite",
		edits: []edit{{"lease/borrow.go", "return min(seats, covered)", "return seats"}},
		tests: []test{regression("TestBorrowedSeatsOfASuiteComponentCannotExceedItsLicensedCount")},
	},
	{
		name: "borrow-sharer", what: "a sharer borrows seats that no longer fit the license",
		edits: []edit{{"lease/borrow.go", " || date < u.borrowedUntil {", " || more == 0 {"}},
		tests: []test{regression("TestSharedSeatsCannotBeBorrowedIfTheLicenseShrinksBelowTheSeatsInUse")},
	},
	{
		name: "quota-places", what: "all tenants share one quota of queue entries",
		edits: []edit{{"lease/queue.go", "ld.queue.n >= MaxQueueEntries && !ld.applies(tenantsHaveOwnLimits)", "ld.queue.n >= MaxQueueEntries"}},
		tests: []test{quotas},
	},
	{
		name: "quota-bookings", what: "all tenants share one quota of bookings",
		edits: []edit{{"lease/booking.go", "len(ld.booking.ofTenant[tenant])+ld.queue.waitingBookingsOf(tenant)", "len(ld.booking.byID)"}},
		tests: []test{quotas},
	},

	// Restores.
	{
		name: "fence-global", what: "the longest lease time of any tenant fences all features",
		edits: []edit{{"lease/fence.go", "ld.FenceUntil = ld.Now().Add(minimum)", "for _, d := range times { minimum = max(minimum, d) }\nld.FenceUntil = ld.Now().Add(minimum)"}},
		tests: []test{invariant("fences"), invariant("tenants")},
	},
	{
		name: "fence-payer", what: "a fence does not cover the payer of a feature",
		edits: []edit{{"lease/fence.go", `if k.feature != "" {`, "if k == p.feature() {"}},
		tests: []test{invariant("fences")},
	},
	{
		name: "fence-policy", what: "a fence ignores the lease times of the policy",
		edits: []edit{{"lease/fence.go", "t.cover(p, p.boundProfile(rule))", "_ = rule"}},
		tests: []test{invariant("fences")},
	},
	{
		name: "fence-minimum", what: "a restore of unknown age has no minimum fence",
		edits: []edit{{"lease/restore.go", "fence = max(fence, unknownFence)", ""}},
		tests: []test{invariant("fences")},
	},
	{
		name: "fence-lift", what: "lifting a fence has no effect",
		edits: []edit{{"lease/fence.go", "case ld.fences[at].Lifted:", "case false:"}},
		tests: []test{invariant("fences")},
	},
	{
		name: "restore-revives", what: "a restore revives cancelled bookings",
		edits: []edit{{"lease/restore.go", "ld.endBooking(slot, ReleasedNormal)", ""}},
		tests: []test{invariant("mixture")},
	},
	{
		name: "restore-bookings", what: "a restore loses newer bookings",
		edits: []edit{{"lease/restore.go", "ld.copyBookings(later)", ""}},
		tests: []test{invariant("mixture")},
	},
	{
		name: "restore-shrunk", what: "a restore undoes the shrinking of a booking",
		edits: []edit{{"lease/restore.go", "line.Item, line.Requeued = l.Item, l.Requeued", ""}},
		tests: []test{invariant("jobs")},
	},
	{
		name: "restore-borrowed", what: "a restore invalidates newer borrow tokens",
		edits: []edit{{"lease/restore.go", "if sameIDs {", "if false {"}},
		tests: []test{invariant("mixture")},
	},
}

// invariant selects one property with its fixed seeds.
func invariant(name string) test {
	return test{pkg: "fsm/invariants", run: "^TestProperties$/^" + name + "$", want: "reproduce with"}
}

// regression selects one test of the lease package. It covers a fault that only a long run of the property
// tests finds.
func regression(name string) test {
	return test{pkg: "lease", run: "^" + name + "$", want: "--- FAIL: " + name}
}

var quotas = test{pkg: "fsm/invariants", run: "^TestQuotasArePerTenant$", want: "one tenant used up"}
