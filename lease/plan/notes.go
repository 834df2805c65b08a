package plan

import (
	"fmt"
	"math"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/usage"
)

// If the records have fewer than fewRefusals refusals, the estimates of user behavior are unreliable.
const fewRefusals = 30

// findings explains the recommendation.
func findings(in *Input, r *Result) (list []string) {
	rec := in.Recommendation
	if rec.Interactive > 0 {
		note := fmt.Sprintf("Batch accounts made %.0f%% of the requests. Interactive users need %s.",
			100-percent(r.Recorded.InteractiveRequests, r.Requests), lease.Plural(rec.Interactive, "seat"))
		if rec.Overall < rec.Interactive {
			note += fmt.Sprintf(" A count of %d meets the target for all requests together, but not for the interactive users.", rec.Overall)
		}
		list = append(list, note)
	}
	if i := slices.IndexFunc(r.Outcomes, func(o Outcome) bool { return o.Seats == rec.Seats }); i >= 0 {
		list = append(list, fmt.Sprintf("With %s, %.1f%% of user-days have a refusal, compared with %.1f%% in the records.",
			lease.Plural(rec.Seats, "seat"), r.Outcomes[i].UserDaysRefusedPercent(), r.Recorded.UserDaysRefusedPercent()))
	}
	disagrees := func(o Outcome) bool { return (o.worstPercent() < rec.Target) != (o.Seats >= rec.Seats) }
	if slices.ContainsFunc(r.Outcomes, disagrees) && !in.Truncated() {
		list = append(list, "The table is one simulation of what follows each refusal, so it can meet the target at a slightly different count than the recommended one.")
	}
	joined := fmt.Sprintf("The records contain %s. Attempts that were joined as retries: %d.", lease.Plural(r.TrueDenials, "true denial"), r.Retries)
	if r.AmbiguousRetries > 0 {
		joined += fmt.Sprintf(" Ambiguous attempts among them (same user and host, no instance ID): %d.", r.AmbiguousRetries)
		if rec.High == rec.Seats {
			joined += " Counting them as separate jobs does not change the recommendation."
		}
	}
	return append(list, joined)
}

func coverageNotes(in *Input, r *Result) (list []string) {
	if in.Truncated() {
		list = append(list, fmt.Sprintf("The recommendation covers the whole period. The period has more records than one replay can hold, so the table covers only %s of it.",
			span(r.To-r.From)))
	}
	missing := lacking(in.Gaps, r.From, r.To)
	if missing > 0 {
		list = append(list, fmt.Sprintf("The history has no data for %s of this period. That time does not count as unused, and its demand is unknown.",
			span(missing)))
	}
	if in.DenialsUnknown {
		list = append(list, "This plan is a lower bound. It leaves out the requests that the third-party license server denied while no debug log was imported.")
	}
	return list
}

func stockNotes(in *Input, s stock) (list []string) {
	if s[0].Version != s.newest().Version {
		list = append(list, fmt.Sprintf("Seats are added to version %s and taken from the oldest version first.", s.newest().Version))
	}
	if slices.ContainsFunc(s, func(p lease.PoolStatus) bool { return p.Draw.Of != "" || p.Uncounted }) {
		list = append(list, in.Feature+" is uncounted, or uses license tokens or a suite. The plan treats it as a feature with its own seats.")
	}
	if in.Trial != nil && slices.ContainsFunc(in.Trial.Rules, func(r lease.Rule) bool { return r.Kind == lease.RuleIdleTimeout }) {
		list = append(list, "Idle time is not recorded, so a changed idle_timeout has no effect here.")
	}
	return list
}

func assumptions(h *history, r *Result, target float64) []string {
	length := "a denied request would have held its seats as long as the same user's other leases"
	if h.leases == 0 {
		length = "a denied request would have held its seats for " + span(assumedWork) + ", because the period has no lease to compare with"
	}
	refusal := "refused requests queue, retry or give up as they did in the records"
	if r.Recorded.Refused == 0 {
		refusal = "refused requests give up immediately in the table, because the records of this period have no refusal for lack of seats. " +
			"The recommendation allows for a third of them to wait"
	} else if r.Recorded.Refused < fewRefusals {
		refusal += ". The records contain few refusals, so wait times and abandoned requests are rough estimates"
	}
	if h.waitsKnownFrom != math.MaxInt64 {
		refusal = "a request that asked to wait queues for that long. Other " + refusal
	}
	return []string{
		fmt.Sprintf("Assumption: an attempt is a retry if its session or instance ID was denied in the previous %.0f minutes, or if its user and host were denied "+
			"in the previous %.0f minutes while that user held fewer than %d leases, or if it is part of a burst of rapid attempts, or of several such rounds.",
			usage.ServedWithin.Minutes(), usage.RestartWithin.Minutes(), usage.ParallelLeases),
		"Assumption: " + length + ".",
		"Assumption: " + refusal + ".",
		fmt.Sprintf("Assumption: a user who makes more than %d requests in a day is a batch account on that day. The target of %g%% applies to all requests, "+
			"and separately to those of interactive users.", batchRequestsPerDay, target),
	}
}

func span(d millis) string {
	switch {
	case d >= 2*day:
		return lease.Plural(int((d+day/2)/day), "day")
	case d >= hour:
		return lease.Plural(int((d+hour/2)/hour), "hour")
	}
	return lease.Plural(max(1, int(d*60/hour)), "minute")
}
