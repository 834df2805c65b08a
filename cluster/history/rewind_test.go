package history_test

import (
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	"github.com/seatkeeper/seatkeeper/lease"
)

// clockError is not a whole number of days, so that midnight on the wrong clocks differs from the real midnight.
const clockError = 3*365*24*time.Hour + 7*time.Hour

// workAcrossAJump simulates three days of usage with a restart in the middle, during which the clocks jump ahead by the duration
// gain. It calls beforeCorrection, and then corrects the clocks.
func workAcrossAJump(t *testing.T, site *simulated.Site, gain time.Duration, beforeCorrection func()) {
	checkOut := func(user string) lease.Checkout {
		c := site.Checkout("cad", 1, lease.Principal{User: user})
		site.Apply(c)
		return c
	}
	installLicense(site)
	checkOut("always")
	early := checkOut("early")
	recordLeases(site, 5)
	site.Pass(20 * time.Hour)
	site.Outage(time.Hour + gain)
	site.Pass(time.Hour)
	checkOut("late")
	site.Apply(site.Checkout("cad", 99, lease.Principal{User: "denied"}))
	site.Apply(lease.ApplyPolicy{Policy: lease.Policy{Tenant: lease.DefaultTenant,
		Rules: []lease.Rule{{Kind: lease.RuleExclude, Feature: "cad", Who: lease.Subject{Type: lease.SubjectUser, Name: "eve"}}}}})
	checkOut("eve")
	site.Pass(30 * time.Hour)
	site.Apply(simulated.CheckIn(early))
	recordLeases(site, 5)
	beforeCorrection()
	if refusal := site.CorrectClocks(gain); refusal != nil {
		t.Fatal(refusal)
	}
	recordLeases(site, 5)
	site.Pass(24 * time.Hour)
}

func TestHistoryIsCorrectAfterTheClocksAreSetBack(t *testing.T) {
	start := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	rightSite := simulated.NewSite("c", start)
	right := open(t, rightSite, history.Config{})
	workAcrossAJump(t, rightSite, 0, func() {})
	right.maintain()

	site := simulated.NewSite("c", start)
	present := open(t, site, history.Config{})
	absent := open(t, site, history.Config{})
	workAcrossAJump(t, site, clockError, func() {
		present.maintain()
		absent.maintain()
		absent.close()
	})
	present.maintain()
	returned := open(t, site, history.Config{Dir: absent.dir})
	returned.fetch(present)
	returned.maintain()

	want := right.contents()
	if want.rules != "user eve may not use cad" {
		t.Errorf("the denials have the rules %q", want.rules)
	}
	for name, n := range map[string]*node{"a node that was running": present, "a node that was down": returned} {
		if got := n.contents(); !reflect.DeepEqual(got, want) {
			t.Errorf("%s has\n%+v\nwant\n%+v", name, got, want)
		}
	}
}

// wantOnlyPastSummaries checks that a node has no summary of a day that is not over.
func (n *node) wantOnlyPastSummaries() {
	n.t.Helper()
	today := history.DayOf(lease.DateOf(n.site.Now()))
	for day := range must(n.Inventory(n.t.Context())).Summaries {
		if day >= today {
			n.t.Errorf("the node has a summary of %v, but today is %v", day.Time(), today.Time())
		}
	}
}

// jumpAhead records some leases before and after a restart during which the clocks jump ahead.
func jumpAhead(site *simulated.Site) {
	installLicense(site)
	recordLeases(site, 5)
	site.Outage(clockError)
	recordLeases(site, 5)
}

func TestSummaryIsDiscardedIfTheClocksAreSetBackWhileItIsComputed(t *testing.T) {
	site := simulated.NewSite("c", time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC))
	n := open(t, site, history.Config{})
	jumpAhead(site)
	n.Persist()
	err := n.SummarizeAfter(t.Context(), func() {
		if refusal := site.CorrectClocks(clockError); refusal != nil {
			t.Error(refusal)
		}
		n.Persist()
	})
	if err != nil && !errors.Is(err, history.ErrUnavailable) {
		t.Fatal(err)
	}
	n.wantOnlyPastSummaries()
}

func TestNodeNeitherWantsNorStoresASummaryOfADayThatIsNotOver(t *testing.T) {
	site := simulated.NewSite("c", time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC))
	n := open(t, site, history.Config{})
	jumpAhead(site)
	n.maintain()
	offered := must(n.Inventory(t.Context()))
	var chunks []*history.Chunk
	for day := range offered.Summaries {
		collect := func(c *history.Chunk) error { chunks = append(chunks, c); return nil }
		if err := n.Export(t.Context(), history.Selection{Summary: day}, collect); err != nil {
			t.Fatal(err)
		}
	}
	if len(chunks) == 0 {
		t.Fatal("the node has no summaries")
	}
	if refusal := site.CorrectClocks(clockError); refusal != nil {
		t.Fatal(refusal)
	}
	for _, c := range chunks {
		if err := n.NewImport().Add(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	n.wantOnlyPastSummaries()
	stale := must(n.Inventory(t.Context()))
	stale.Summaries = offered.Summaries
	if wanted := must(n.Wanted(t.Context(), stale)); len(wanted) > 0 {
		t.Errorf("the node wants %d parts that it would not store", len(wanted))
	}
}
