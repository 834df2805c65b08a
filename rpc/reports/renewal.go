package reports

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/encode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	renewalPeriod = 365 * history.Day
	millisPerHour = 3600_000.0
)

// errPaused ends a report whose caller will repeat it. The history keeps the days that have been computed.
var errPaused = errors.New("the report is paused")

// Renewal implements pb.HistoryServer.
func (s *Service) Renewal(ctx context.Context, req *pb.RenewalRequest) (*pb.RenewalResponse, error) {
	zone, err := loadZone(req.GetZone())
	if err != nil {
		return nil, err
	}
	by := req.GetCostBy()
	if !slices.Contains([]string{"", "group", "host_group", "project", "user"}, by) {
		return nil, apierror.Invalid("cost_by must be group, host_group, project or user")
	}
	if by != "" && len(req.GetExcludeUsers())+len(req.GetExcludePeriods()) > 0 {
		return nil, apierror.Invalid("costs cannot leave out users or periods, because they must add up; remove the exclusions or cost_by")
	}
	if s.AwaitPrices != nil {
		s.AwaitPrices(ctx, req.GetTenant())
	}
	answer := &pb.RenewalResponse{SettingsVersion: s.settingsVersion(req.GetTenant())}
	if answer.SettingsVersion == req.GetUnlessSettingsVersion() {
		return answer, nil
	}
	report, err := s.newSurvey(req.GetTenant(), req)
	if err != nil {
		return nil, err
	}
	return answer, s.read(ctx, &s.historySlots, req.GetTenant(), func(r reader) (err error) {
		q := &report.query
		to := min(cmp.Or(q.To, r.Now()), r.Now())
		requested := min(max(cmp.Or(q.From, to-renewalPeriod), 1), to)
		q.From = requested
		if start := r.Start(&q.Filter); start < to {
			q.From = max(requested, start)
		}
		var costs *costReport
		if by != "" {
			from := q.From
			if req.GetFrom() != "" { // a requested month has its whole cost, even if the history begins within it
				from = max(requested, startOfMonth(from, zone))
			}
			if costs, err = newCostReport(report, groupings[by], from, to, zone); err != nil {
				return err
			}
		}
		started := time.Now()
		rows, c, err := report.run(r, func(p *history.Piece) error {
			if req.GetReportProgress() && p.Kept && time.Since(started) >= s.progressEvery {
				answer.Progress = new(float64(p.To()-q.From) / float64(to-q.From))
				return errPaused
			}
			return nil
		})
		if errors.Is(err, errPaused) {
			return nil
		}
		if err == nil && costs != nil {
			answer.Costs, err = costs.run(r, &c)
		}
		if err != nil {
			return err
		}
		report.describePriceScopes(rows)
		for _, row := range rows {
			report.describePrice(row)
			answer.Pools = append(answer.Pools, row.RenewalPool)
		}
		answer.From = encode.Date(q.From)
		answer.To = encode.Date(to)
		answer.Coverage, answer.Truncated = r.coverage(c, q.To)
		answer.Notes = append(report.noteIdleUsers(rows), renewalNotes(report, rows)...)
		for _, row := range rows {
			if len(row.tiers) == 0 { // a product has the remarks of the feature that decides its seats
				row.addRemarks()
			}
		}
		if costs != nil {
			answer.Notes = append(answer.Notes, costNotes(rows, answer.Costs, to-costs.from)...)
			answer.Notes = append(answer.Notes, costs.groupNotes(r, rows, history.Dates(q.From, to))...)
		}
		return nil
	})
}

// renewalNotes returns the limitations that concern a report as a whole.
func renewalNotes(s *survey, rows []*row) (notes []string) {
	note := func(concerns func(*row) bool, text string) {
		if slices.ContainsFunc(rows, concerns) {
			notes = append(notes, text)
		}
	}
	note(func(x *row) bool { return x.Recommended != nil },
		fmt.Sprintf("The recommended seats assume floating seats, and that up to %g%% of the requests may be refused at their first attempt, so they can be fewer than the peak.", s.target))
	notes = append(notes, s.exclusions.describe()...)
	note(func(x *row) bool { return x.PaidBy == "" && x.observed < minObserved },
		fmt.Sprintf("No seats are recommended for rows that have less than %d days of usage data in the period.", minObserved/history.Day))
	note(func(x *row) bool { return x.NoRecommendation == namedSeats },
		"No seats are recommended for rows that have seats for named users, because concurrent use does not show how many people need one.")
	note(func(x *row) bool { return x.GetRecommendedLow() < x.GetRecommendedHigh() },
		"The records of some rows can be read in several ways, and their warnings give the range. The recommendation and the saving follow the likely reading.")
	note(func(x *row) bool { return x.Recommended != nil && len(x.Warnings) > 0 }, "A row whose warning puts the recommendation itself in doubt has no saving, and is left out of the total saving.")
	note((*row).GetLowerBound, "The denials and recommended seats of mirrored pools are lower bounds, because no debug log covers a part of the period.")
	note(func(x *row) bool { return x.assumedCapacity },
		"A debug log does not state the number of seats. For the time before a pool was mirrored, the report assumes its current number.")
	note(func(x *row) bool { return x.unknownCapacity },
		"The number of licensed seats was not recorded for a part of the period. Hours at capacity leave that part out.")
	note(func(x *row) bool { return x.SeatsUnknown && x.PaidBy == "" },
		"A debug log does not state what you bought. Enter the seats and prices with seatkeeper price import.")
	return notes
}

func (s *survey) describePrice(x *row) {
	cents, found := s.priceOf(x, s.today)
	if !found || x.PaidBy != "" { // the cost is that of the row that pays
		return
	}
	times := func(seats int32) *float64 { return new(math.Round(cents*float64(seats)) / 100) }
	versions := s.versionPrices(x, s.today)
	if unpriced := versions.unpriced(); unpriced != "" {
		x.warn("Its cost leaves out the seats that have no price: %s.", unpriced)
	} else {
		x.Price = times(1)
	}
	if x.Uncounted || x.SeatsUnknown {
		return
	}
	x.AnnualCost = times(x.Seats)
	if x.Recommended != nil && x.Seats > 0 && len(x.Warnings) == 0 {
		x.AnnualSaving = times(x.Seats - x.GetRecommended())
		if versions != nil {
			x.AnnualSaving = new(versions.leastSaving(int(x.Seats-x.GetRecommended())) / 100)
		}
	}
}
