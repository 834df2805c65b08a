package lease_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

var annsJob = lease.Principal{User: "ann", Host: "node-1", IP: "10.1.0.7", Project: "wing"}

func jobBooking(id string, who lease.Principal, count int) lease.MakeBooking {
	return lease.MakeBooking{ID: id, Items: []lease.Item{{Feature: "cad", Count: count}}, For: day, Job: lease.Job{Identity: who, Label: "job " + id}}
}

// A job's booking must be granted or refused exactly like a checkout by the same user, host, address and project.
func TestPolicyRulesApplyEquallyToJobBookingsAndCheckouts(t *testing.T) {
	stranger := lease.Principal{User: "bob", Host: "desk", IP: "10.2.0.9", Project: "tail"}
	for _, who := range []lease.Subject{user("ann"), {Type: lease.SubjectHost, Name: "node-1"}, {Type: lease.SubjectHost, Name: "10.1.0.7"},
		{Type: lease.SubjectInternet, Name: "10.1.0.0/16"}, {Type: lease.SubjectProject, Name: "wing"}} {
		for kind, seats := range map[lease.RuleKind]int{lease.RuleReserve: 4, lease.RuleMax: 2, lease.RuleInclude: 0, lease.RuleExclude: 0} {
			for _, job := range []lease.Principal{annsJob, stranger} {
				policy := lease.Policy{Rules: []lease.Rule{rule(kind, "cad", who, seats)}}
				direct, booked := newPolicyWorld(t, policy, feature("cad", 5)), newPolicyWorld(t, policy, feature("cad", 5))
				free, refusal := booked.FreeFor("", seatOf("cad"), []lease.Principal{job})
				granted := 0
				for n := range byte(6) {
					c := checkout(n+1, "cad", 1)
					c.Principal = job
					want, got := direct.do(c).Refusal, booked.do(jobBooking(fmt.Sprint(n), job, 1)).Refusal
					if want == nil {
						granted++
					}
					if (want == nil) != (got == nil) || want != nil && (want.Reason != got.Reason || want.Final != got.Final) {
						t.Errorf("%v %v, request %d of %s: a checkout gets %v, but a booking gets %v", kind, who, n+1, job.User, want, got)
					}
				}
				if free != granted || refusal != nil {
					t.Errorf("%v %v: FreeFor(%s) = %d, %v, but %d checkouts were granted", kind, who, job.User, free, refusal, granted)
				}
			}
		}
	}
}

func TestFreeSeatQueryForSeveralUsersReturnsTheHighestCount(t *testing.T) {
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleReserve, "cad", user("ann"), 4), rule(lease.RuleExclude, "cad", user("eve"), 0)}}, feature("cad", 5))
	free, _ := w.FreeFor("", seatOf("cad"), []lease.Principal{{User: "eve"}, {User: "bob"}, annsJob, {User: "joe"}})
	w.equal("free", free, 5)
	if _, r := w.FreeFor("", seatOf("cam"), []lease.Principal{annsJob}); r == nil || r.Reason != lease.NoFeature {
		t.Errorf("an unknown feature gives %v", r)
	}
}

func TestRepeatedBookingRequestKeepsTheOriginalUserAndLabel(t *testing.T) {
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleMax, "cad", user("ann"), 2)}}, feature("cad", 5))
	w.must(jobBooking("first", annsJob, 2))
	second := lease.HoldBooking{MakeBooking: jobBooking("second", annsJob, 2), Wait: time.Minute}
	w.mustRefuse(lease.InQueue, second)
	second.Job = lease.Job{Identity: lease.Principal{User: "bob"}}
	w.equal("label", w.do(second).Place.Label, "job second")
	w.must(lease.CancelBooking{ID: "first"})
	w.equal("job", w.must(second).Booking.Job, lease.Job{Identity: annsJob, Label: "job second"})

	rank := asUser(checkout(1, "cad", 2), "ann", "node-2")
	rank.Booking = "second"
	w.must(rank)
	conflicting := jobBooking("third", annsJob, 1)
	conflicting.Only.User = "bob"
	w.mustRefuse(lease.Invalid, conflicting)
}

func TestAnAlarmNamesBookingsThatStayUnused(t *testing.T) {
	w := newWorld(t, feature("cad", 9))
	alarm := func() string {
		alarms := w.Raised("")
		if at := slices.IndexFunc(alarms, func(a lease.Alarm) bool { return a.Kind == lease.AlarmBookingUnused }); at >= 0 {
			return alarms[at].Text
		}
		return ""
	}
	for _, id := range strings.Fields("a b c d e") {
		w.must(jobBooking(id, annsJob, 1))
	}
	w.wait(29 * time.Minute)
	w.equal("alarm after 29 minutes", alarm(), "")
	step := checkout(1, "cad", 1)
	step.Booking = "a"
	w.must(step)
	w.must(lease.CheckIn{Session: step.Session})
	w.equal("booked", w.Pools("")[0].Booked, 5)
	for _, want := range []string{"by job b, job c, job d and 1 more;", "by job a, job b, job c and 2 more;"} {
		if w.wait(15 * time.Minute); !strings.Contains(alarm(), want) {
			t.Errorf("the alarm is %q, want %q in it", alarm(), want)
		}
	}
}

func TestAShrunkBookingFreesOnlyItsUnusedSeats(t *testing.T) {
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleMax, "cad", user("ann"), 5)}}, feature("cad", 6))
	w.must(jobBooking("job", annsJob, 5))
	use := checkout(1, "cad", 2)
	use.Principal, use.Booking = annsJob, "job"
	w.must(use)
	for _, step := range []struct{ asked, booked int }{{4, 4}, {5, 4}, {1, 2}} {
		got := w.must(lease.HoldBooking{MakeBooking: jobBooking("job", annsJob, step.asked), Shrink: true}).Booking
		w.equal("booked", got.Lines[0].Count, step.booked)
		free, _ := w.FreeFor("", seatOf("cad"), []lease.Principal{{User: "bob"}})
		w.equal("free for others", free, 6-step.booked)
		free, _ = w.FreeFor("", seatOf("cad"), []lease.Principal{annsJob})
		w.equal("free below the cap", free, 5-step.booked)
	}
	if r := w.do(lease.HoldBooking{MakeBooking: jobBooking("other", annsJob, 1), Shrink: true}).Refusal; r == nil || r.Reason != lease.BookingUnknown {
		t.Errorf("shrinking an unknown booking gives %v", r)
	}
}

// Ann's waiter keeps the one free license token. Bob's request names the booking of Cy's job, but needs no booked seat.
func TestRequestThatNamesAJobBookingHasItsOwnQueuePriorityForOtherSeats(t *testing.T) {
	for _, x := range []struct {
		favored string
		granted bool
	}{{"bob", true}, {"cy", false}} {
		policy := lease.Policy{Groups: []lease.PolicyGroup{{Name: "vip", Members: []string{x.favored}, Priority: 5}}}
		w := newPolicyWorld(t, policy, feature("cad", 1), feature("units", 3), tokenPriced("solver", 2))
		w.must(jobBooking("job", lease.Principal{User: "cy"}, 1))
		w.must(checkoutBy(1, "ann", "solver", 1))
		w.wantQueuedAt(1, waiting(checkoutBy(2, "ann", "solver", 1)))
		reply := w.do(withBooking(checkoutBy(3, "bob", "units", 1), "job"))
		w.equal("granted while "+x.favored+" has priority", reply.Refusal == nil, x.granted)
	}
}
