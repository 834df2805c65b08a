package plan

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/usage"
)

// If the records have fewer than fewRefusals refusals, the estimates of user behavior are unreliable.
const fewRefusals = 30

// findings explains the recommendation. The "overall" outcome is that of the smallest count that meets the target for all
// requests together.
func findings(r *Result, overall Outcome) (list []string) {
	if r.RecommendedHigh > r.Recommended {
		list = append(list, fmt.Sprintf("You need %d to %d seats: %d if the ambiguous attempts were retries, and %d if they were separate jobs. "+
			"To remove this uncertainty, give each job an instance ID.", r.Recommended, r.RecommendedHigh, r.Recommended, r.RecommendedHigh))
	}
	if n := r.RecommendedInteractive; n > 0 {
		note := fmt.Sprintf("Batch accounts made %.0f%% of the requests. Interactive users need %s.",
			100-percent(r.Recorded.InteractiveRequests, r.Requests), plural(n, "seat"))
		if 0 < overall.Seats && overall.Seats < n {
			note += fmt.Sprintf(" A count of %d meets the target for all requests together, but refuses %.1f%% of the interactive users' requests, and %.1f%% of user-days have a refusal.",
				overall.Seats, overall.InteractiveRefusedPercent(), overall.UserDaysRefusedPercent())
		}
		list = append(list, note)
	}
	if i := slices.IndexFunc(r.Outcomes, func(o Outcome) bool { return o.Seats == r.Recommended }); i >= 0 {
		list = append(list, fmt.Sprintf("With %s, %.1f%% of user-days have a refusal, compared with %.1f%% in the records.",
			plural(r.Recommended, "seat"), r.Outcomes[i].UserDaysRefusedPercent(), r.Recorded.UserDaysRefusedPercent()))
	}
	joined := fmt.Sprintf("The records contain %s. Attempts that were joined as retries: %d.", plural(r.TrueDenials, "true denial"), r.Retries)
	if r.AmbiguousRetries > 0 {
		joined += fmt.Sprintf(" Ambiguous attempts among them (same user and host, no instance ID): %d.", r.AmbiguousRetries)
		if r.RecommendedHigh == r.Recommended {
			joined += " Counting them as separate jobs does not change the recommendation."
		}
	}
	return append(list, joined)
}

func coverageNotes(in *Input, r *Result) (list []string) {
	if in.Truncated() {
		list = append(list, fmt.Sprintf("The period has more records than one plan can replay, so the plan covers only its last %s. To plan an earlier part, choose an earlier end.",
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
	if r.Requests > 0 && r.To-r.From-missing < 7*day {
		list = append(list, "The records cover less than a week.")
	}
	return list
}

func stockNotes(in *Input, s stock) (list []string) {
	var vendors []string
	for i := range s {
		vendors = append(vendors, s[i].Vendor)
	}
	slices.Sort(vendors)
	vendors = slices.Compact(vendors)
	if len(vendors) > 1 {
		list = append(list, fmt.Sprintf("Several vendors license %s (%s). The seat counts are totals for all of them.", in.Feature, strings.Join(vendors, ", ")))
	}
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

func assumptions(h *history, r *Result) []string {
	length := "a denied request would have held its seats as long as the same user's other leases"
	if h.leases == 0 {
		length = "a denied request would have held its seats for " + span(assumedWork) + ", because the period has no lease to compare with"
	}
	refusal := "refused requests queue, retry or give up as they did in the records"
	if r.Recorded.Refused == 0 {
		refusal = "refused requests give up immediately, because the records of this period have no refusal for lack of seats"
	} else if r.Recorded.Refused < fewRefusals {
		refusal += ". The records contain few refusals, so wait times and abandoned requests are rough estimates"
	}
	if h.waitsKnownFrom != math.MaxInt64 {
		refusal = "a request that asked to wait queues for that long. Other " + refusal
	}
	return []string{
		fmt.Sprintf("Assumption: an attempt is a retry if its session or instance ID was denied in the previous %.0f minutes, or if its user and host were denied "+
			"in the previous %.0f minutes while that user held no seat.", usage.ServedWithin.Minutes(), usage.RestartWithin.Minutes()),
		"Assumption: " + length + ".",
		"Assumption: " + refusal + ".",
		fmt.Sprintf("Assumption: a user who averages more than %d requests on active days is a batch account. The target of %g%% applies to all requests, "+
			"and separately to those of interactive users.", batchRequestsPerDay, r.Target),
	}
}

func span(d millis) string {
	switch {
	case d >= 2*day:
		return plural(int((d+day/2)/day), "day")
	case d >= hour:
		return plural(int((d+hour/2)/hour), "hour")
	}
	return plural(max(1, int(d*60/hour)), "minute")
}

func plural(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}
