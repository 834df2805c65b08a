package plan

// Outcome is the result of replaying the recorded requests with one seat count.
type Outcome struct {
	Seats, Peak int
	// Requests counts the requests that were made. A replay omits a request if the user already has a seat that the
	// real cluster denied.
	Requests int
	// Refused counts the requests whose first checkout found no free seat. GaveUp counts the refused requests that
	// never got a seat.
	Refused, GaveUp, PeopleRefused int
	// RefusedByPolicy counts the requests whose first checkout was denied by an EXCLUDE or MAX rule.
	RefusedByPolicy int
	// InteractiveRequests and InteractiveRefused are Requests and Refused without the batch accounts.
	InteractiveRequests, InteractiveRefused int
	// UserDays counts, for each user, the UTC days with a request. UserDaysRefused counts those with a refused request.
	UserDays, UserDaysRefused    int
	HoursWaited, SeatHoursUnused float64
}

func (o Outcome) RefusedPercent() float64 { return percent(o.Refused, o.Requests) }

func (o Outcome) InteractiveRefusedPercent() float64 {
	return percent(o.InteractiveRefused, o.InteractiveRequests)
}

func (o Outcome) UserDaysRefusedPercent() float64 { return percent(o.UserDaysRefused, o.UserDays) }

func (o Outcome) worstPercent() float64 {
	return max(o.RefusedPercent(), o.InteractiveRefusedPercent())
}

func percent(part, whole int) float64 { return 100 * float64(part) / float64(max(whole, 1)) }

// tally counts requests and refusals. It must see the requests in chronological order.
type tally struct {
	Outcome
	last []struct{ asked, refused millis } // by person: the last day with a request and a refusal, counted from 1
}

func newTally(people int) tally {
	return tally{last: make([]struct{ asked, refused millis }, people)}
}

func (t *tally) asked(r *request) {
	t.Requests++
	if !r.batch {
		t.InteractiveRequests++
	}
	if last := &t.last[r.who.person]; last.asked != r.day()+1 {
		last.asked = r.day() + 1
		t.UserDays++
	}
}

func (t *tally) refused(r *request) {
	t.Refused++
	if !r.batch {
		t.InteractiveRefused++
	}
	last := &t.last[r.who.person]
	if last.refused == 0 {
		t.PeopleRefused++
	}
	if last.refused != r.day()+1 {
		last.refused = r.day() + 1
		t.UserDaysRefused++
	}
}
