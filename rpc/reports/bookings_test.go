package reports

import (
	"fmt"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func bookingOf(id string, seats int, job lease.Principal) lease.MakeBooking {
	return lease.MakeBooking{ID: id, Items: []lease.Item{{Feature: "cad", Count: seats}}, For: 48 * time.Hour, Job: lease.Job{Identity: job}}
}

// usageBy groups the usage by the given field. It returns each group's key, checkouts, peak and seat-hours.
func (s *site) usageBy(by string) (list []any) {
	for _, x := range must(s.api.UsageSums(s.t.Context(), &pb.UsageSumsRequest{By: by, To: s.Now().Format(time.RFC3339)})).Sums {
		list = append(list, []any{x.Key, x.Checkouts, x.Peak, x.ChargedSeconds / 3600})
	}
	return list
}

func TestSeatsSetAsideForAJobCountAsUsageOfItsUserAndProject(t *testing.T) {
	s := newSite(t, 5)
	s.apply(bookingOf("job", 4, lease.Principal{User: "ann", Project: "bridge"}))
	s.pass(time.Hour)
	step := s.Checkout("cad", 3, lease.Principal{User: "root", Host: "node1"})
	step.Booking = "job"
	s.apply(step)
	s.pass(time.Hour)
	s.want("[[bridge 1 4 8]]", s.usageBy("project"))
	s.apply(simulated.CheckIn(step))
	s.pass(time.Hour)
	s.apply(lease.CancelBooking{ID: "job"})
	s.pass(time.Hour)
	s.want("[[bridge 1 4 12]] [[ann 1 4 12]]", s.usageBy("project"), s.usageBy("user"))

	records := must(s.api.Usage(t.Context(), &pb.UsageRequest{})).Records
	s.want("1 3 node1 3600000", len(records), records[0].Count, records[0].Host, records[0].DurationMs)
}

func TestDenialsReportListsJobsWhoseSeatBookingWasRefused(t *testing.T) {
	s := newSite(t, 1)
	s.requestSeat("bob", "", 0)
	farm := lease.Principal{User: "farm", Host: "head"}
	for _, cmd := range []lease.Command{
		bookingOf("a", 1, farm), bookingOf("b", 1, farm), bookingOf("a", 1, farm),
		lease.HoldBooking{MakeBooking: bookingOf("c", 1, farm)}, lease.HoldBooking{MakeBooking: bookingOf("a", 1, farm)},
	} {
		s.ApplyAfter(time.Second, cmd)
	}
	var got []string
	for _, d := range must(s.api.Denials(t.Context(), &pb.DenialsRequest{})).Denials {
		got = append(got, fmt.Sprint(d.InstanceId, " ", d.Retry))
	}
	s.want("[booking:a false booking:b false booking:a true booking:c false booking:a true]", got)
}

func TestCapacityPlanIncludesJobsThatWaitedForSeatsToBeSetAside(t *testing.T) {
	s := newSite(t, 1)
	for i := range 3 {
		s.apply(lease.HoldBooking{MakeBooking: bookingOf(fmt.Sprint(i), 1, lease.Principal{User: fmt.Sprint("u", i)}), Wait: lease.MaxBookingWait})
	}
	for i := range 3 {
		step := s.Checkout("cad", 1, lease.Principal{User: fmt.Sprint("u", i)})
		step.Booking = fmt.Sprint(i)
		s.ApplyAfter(time.Second, step)
		s.ApplyAfter(time.Minute, simulated.CheckIn(step))
		s.apply(lease.CancelBooking{ID: step.Booking})
	}
	s.pass(time.Minute)
	p := must(s.api.makePlan(t.Context(), &pb.PlanRequest{Feature: "cad", Seats: []int32{1, 3}}, func() {}))
	s.want("3 2 0", p.Requests, p.Outcomes[0].Refused, p.Outcomes[len(p.Outcomes)-1].Refused)
}
