package usage_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/usage"
)

// checkout is a checkout attempt at the minute "at". If "end" is set, the attempt was granted and held its seat until that
// minute. Otherwise it was denied.
type checkout struct {
	at, end, session, count int
	user, host, instance    string
	final                   bool
}

// verdictsOf returns, as text, whether each denied attempt was a retry, was served later or stayed unmet. In the text, attempts
// are numbered from 1.
func verdictsOf(list []checkout) string {
	const minute = 60_000
	verdicts := make([]string, len(list))
	d := usage.NewDemand(func(i int, v usage.Verdict) {
		switch {
		case v.Retry:
			verdicts[i] += "retry"
		case v.Unmet():
			verdicts[i] += "unmet"
		default:
			verdicts[i] += fmt.Sprint("served@", v.Served/minute)
		}
		if v.Next != 0 {
			verdicts[i] += fmt.Sprint(">", v.Next)
		}
	})
	for now := 200; now >= 0; now-- {
		for i, c := range list {
			a := &usage.Attempt{ID: i + 1, Date: lease.Date(c.at * minute), Feature: "cad", Count: cmp.Or(c.count, 1),
				Session: lease.SessionID{byte(cmp.Or(c.session, 100+i))}, User: cmp.Or(c.user, "ann"), Host: c.host, InstanceID: c.instance}
			switch {
			case c.at == now && c.end == 0:
				d.Denied(i, a, c.final)
			case c.at == now:
				d.Holding(a, -1)
				d.Granted(a)
			case c.end == now && now > 0:
				d.Holding(a, 1)
			}
		}
	}
	d.Flush()
	return strings.Join(slices.DeleteFunc(verdicts, func(v string) bool { return v == "" }), " ")
}

func TestDemandCountsADeniedCheckoutAndItsRetriesAsOneRequest(t *testing.T) {
	held := checkout{at: 1, end: 199}
	for name, c := range map[string]struct {
		list []checkout
		want string
	}{
		"a person who gives up":           {[]checkout{{at: 1}, {at: 2}, {at: 12}}, "unmet>2 retry>3 retry"},
		"a person who gets a seat":        {[]checkout{{at: 1}, {at: 2}, {at: 5, end: 9}}, "served@5>2 retry>3"},
		"a person who returns later":      {[]checkout{{at: 1}, {at: 12}}, "unmet unmet"},
		"a seat within the hour":          {[]checkout{{at: 1}, {at: 40, end: 50}}, "served@40"},
		"a seat after the hour":           {[]checkout{{at: 1, session: 1}, {at: 62, end: 70, session: 1}}, "unmet"},
		"a denial after a seat":           {[]checkout{{at: 1}, {at: 2, end: 3}, {at: 4}}, "served@2>2 unmet"},
		"another user or host":            {[]checkout{{at: 1}, {at: 2, user: "bob"}, {at: 3, host: "lab"}}, "unmet unmet unmet"},
		"another count":                   {[]checkout{{at: 1, count: 3}, {at: 2}, {at: 3, end: 9}}, "unmet served@3>3"},
		"a final denial":                  {[]checkout{{at: 1, final: true}, {at: 2, end: 9}}, "unmet"},
		"separate instances":              {[]checkout{{at: 1, instance: "a"}, {at: 2, instance: "b"}, {at: 3, end: 9, instance: "c"}}, "unmet unmet"},
		"one instance on two hosts":       {[]checkout{{at: 1, instance: "a"}, {at: 30, instance: "a", host: "lab"}}, "unmet>2 retry"},
		"a person with other windows":     {[]checkout{held, held, {at: 2}, {at: 3}, {at: 4, end: 9}}, "served@4>4 retry>5"},
		"parallel jobs":                   {[]checkout{held, held, held, {at: 2}, {at: 3}, {at: 4, end: 9}}, "unmet unmet"},
		"parallel jobs that each retry":   {[]checkout{held, held, held, {at: 2, session: 1}, {at: 3, session: 2}, {at: 4, session: 1}, {at: 5, session: 2}}, "unmet>6 unmet>7 retry retry"},
		"a retry after another job began": {[]checkout{held, held, held, {at: 2, session: 1}, {at: 3, end: 9}, {at: 4, session: 1}}, "unmet>6 retry"},
	} {
		if got := verdictsOf(c.list); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestDemandTellsALoopFromJobsThatStartCloseTogether(t *testing.T) {
	for name, c := range map[string]struct {
		attempts, unmet int
		pause           lease.Date
		instances       bool
	}{
		"two lines in one second":    {attempts: 2, pause: 10, unmet: 1},
		"three jobs close together":  {attempts: 3, pause: 3000, unmet: 3},
		"a loop":                     {attempts: 9, pause: 3000, unmet: 1},
		"jobs that start one by one": {attempts: 9, pause: 6000, unmet: 9},
		"jobs with instance IDs":     {attempts: 9, pause: 10, unmet: 9, instances: true},
	} {
		unmet := 0
		d := usage.NewDemand(func(_ int, v usage.Verdict) {
			if v.Unmet() {
				unmet++
			}
		})
		a := usage.Attempt{Feature: "cad", Count: 1, User: "ann"}
		d.Holding(&a, usage.ParallelLeases)
		for i := c.attempts; i > 0; i-- {
			a.Date = lease.Date(i) * c.pause
			if c.instances {
				a.InstanceID = fmt.Sprint(i)
			}
			d.Denied(i, &a, false)
		}
		if d.Flush(); unmet != c.unmet {
			t.Errorf("%s: %d true denials, want %d", name, unmet, c.unmet)
		}
	}
}

// To bound its memory, Demand keeps a denied checkout only until it knows whether the checkout was a retry, was granted later
// or was never granted.
func TestDemandRemembersABoundedNumberOfDenials(t *testing.T) {
	const denials = 150_000
	decided := 0
	d := usage.NewDemand(func(int, usage.Verdict) { decided++ })
	for i := range denials {
		d.Denied(i, &usage.Attempt{Date: 1, Feature: "cad", Count: 1, InstanceID: fmt.Sprint(i)}, false)
		if i-decided > denials/4 {
			t.Fatalf("%d denials are undecided", i-decided)
		}
	}
	if d.Flush(); decided != denials {
		t.Errorf("%d verdicts for %d denials", decided, denials)
	}
}
