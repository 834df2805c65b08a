package history_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	"github.com/seatkeeper/seatkeeper/lease"
)

// recordingSite returns a site whose log version records changes.
func recordingSite() *simulated.Site {
	site := simulated.NewSite("c", monday)
	setLogVersion(site, 9)
	return site
}

func setLogVersion(site *simulated.Site, version uint32) {
	site.ReadStale(func(ld *lease.Ledger) { must(0, ld.SetLogVersion(version)) })
}

// changes lists the subject and count of all changes, and the reasons of the gaps.
func (n *node) changes() (list []string, gaps []history.GapReason) {
	must(0, n.Read(n.t.Context(), func(r *history.Reader) error {
		for _, g := range must(r.ChangeCoverage(lease.DateOf(monday), 0)).Gaps {
			gaps = append(gaps, g.Reason)
		}
		return r.Changes(history.Listing{OldestFirst: true}, history.ChangeFilter{Unscoped: true}, func(c *history.Change) bool {
			list = append(list, fmt.Sprint(c.Subject, c.Count))
			return true
		})
	}))
	return list, gaps
}

func (n *node) wantChanges(want string, wantGaps ...history.GapReason) {
	n.t.Helper()
	if list, gaps := n.changes(); strings.Join(list, " ") != want || !slices.Equal(gaps, wantGaps) {
		n.t.Errorf("got %q with the gaps %v, want %q and %v", list, gaps, want, wantGaps)
	}
}

func TestNodesAgreeOnChangesAndSummariesAfterAGap(t *testing.T) {
	site := recordingSite()
	first := open(t, site, history.Config{})
	site.Change(0, &history.Change{Subject: "a", Count: 1})
	site.Change(time.Second, &history.Change{Subject: "flood", Count: 1, Summary: 7})
	first.close()
	second := open(t, site, history.Config{})
	site.Change(time.Second, &history.Change{Subject: "flood", Count: 3, Summary: 7})
	site.Change(time.Second, &history.Change{Subject: "flood", Count: 2, Summary: 7})
	site.Change(time.Second, &history.Change{Subject: "b", Count: 1})
	first = open(t, site, history.Config{Dir: first.dir})

	first.wantChanges("a1 flood1", history.Missing)
	second.wantChanges("flood3 b1", history.Missing)
	first.fetch(second)
	second.fetch(first)
	first.wantChanges("a1 flood3 b1")
	second.wantChanges("a1 flood3 b1")
}

func TestTimeBeforeTheUpgradeIsNeitherCoveredNorMissing(t *testing.T) {
	site := simulated.NewSite("c", monday)
	setLogVersion(site, 8)
	n := open(t, site, history.Config{})
	site.Pass(0)
	site.Pass(time.Hour)
	n.wantChanges("", history.NotStarted)
	if has := must(n.Inventory(t.Context())).Changes; len(has) > 0 {
		t.Errorf("nodes of the last release would be offered %v", has)
	}

	setLogVersion(site, 9)
	site.Change(time.Hour, &history.Change{Subject: "a", Count: 1})
	n.wantChanges("a1", history.NotStarted)
}

func TestFloodOfUsageDeletesNoChange(t *testing.T) {
	site := recordingSite()
	n := open(t, site, history.Config{Retention: history.Retention{UsageMiB: 1}})
	site.Change(0, &history.Change{Subject: "a", Count: 1})
	installLicense(site)
	recordLeases(site, 8000)
	site.Pass(2 * day)
	if n.maintain().Squeezed == nil {
		t.Fatal("the size limit has deleted nothing")
	}
	n.wantChanges("a1")
}

func TestChangesDeleteNoUsage(t *testing.T) {
	site := recordingSite()
	n := open(t, site, history.Config{Retention: history.Retention{UsageMiB: 1}})
	installLicense(site)
	recordLeases(site, 10)
	for range 1000 {
		site.Change(time.Second, &history.Change{Details: strings.Repeat("x", 1100)})
	}
	site.Pass(2 * day)
	if err := n.maintain().Squeezed; err != nil {
		t.Error(err)
	}
}

func TestNamesInChangesExpireAndDoNotComeBack(t *testing.T) {
	site := recordingSite()
	n := open(t, site, history.Config{Retention: history.Retention{NameDays: 2}})
	keeper := open(t, site, history.Config{})
	site.Pass(0)
	for i := range 500 {
		site.Change(time.Second, &history.Change{Person: fmt.Sprint("gone", i, "-"), Details: "user gone-", Subject: "old"})
	}
	site.Pass(2 * day)
	site.Change(0, &history.Change{Subject: "new", Count: 1})
	site.Pass(day)

	n.maintain()
	n.fetch(keeper)
	n.wantChanges("new1", history.Expired)
	if kept, left := keeper.namesOnDisk(), n.namesOnDisk(); kept == 0 || left > 0 {
		t.Errorf("%d names are left on disk, and %d without the setting", left, kept)
	}
}

func TestChangesMoveBackWithTheCalendar(t *testing.T) {
	site := recordingSite()
	n := open(t, site, history.Config{})
	site.Change(0, &history.Change{Subject: "a", Count: 1})
	site.Outage(100 * day)
	site.Change(time.Hour, &history.Change{Subject: "b", Count: 1})
	if refusal := site.CorrectClocks(100 * day); refusal != nil {
		t.Fatal(refusal)
	}
	site.Change(time.Hour, &history.Change{Subject: "c", Count: 1})
	n.wantChanges("a1 b1 c1")
}

// The worst case is that all 100,000 changes are in the month. Each page has a transaction of its own, as in the API.
func BenchmarkListingAMonthOfChanges(b *testing.B) {
	for name, c := range map[string]struct {
		days   time.Duration
		filter history.ChangeFilter
	}{"a month of 400 days": {400, history.ChangeFilter{Unscoped: true}}, "one token in a month that has all": {30, history.ChangeFilter{TokenID: "7", Unscoped: true}},
		"a month that has all": {30, history.ChangeFilter{Unscoped: true}}} {
		b.Run(name, func(b *testing.B) {
			site := recordingSite()
			store := site.Open(history.Config{Dir: b.TempDir()})
			defer site.Close(store)
			for i := range 100_000 {
				site.Change(c.days*day/100_000, &history.Change{Person: "Mia, licenses", TokenId: fmt.Sprint(i % 100), Address: "192.0.2.1", Tenant: "lab",
					Kind: "token", Action: "created", Subject: "943ac76ca3299de2", Details: "role client\nuser ann\ndescription connection string", Count: 1})
			}
			store.Persist()
			must(0, store.Maintain(b.Context()))

			listed := 0
			for b.Loop() {
				l := history.Listing{From: lease.DateOf(site.Now().Add(-30 * day)), OldestFirst: true}
				listed = 0
				for more := true; more; {
					more = false
					must(0, store.Read(b.Context(), func(r *history.Reader) error {
						return r.Changes(l, c.filter, func(x *history.Change) bool {
							listed++
							l.After, more = history.ChangeKey(x), listed%1000 == 0
							return !more
						})
					}))
				}
			}
			b.ReportMetric(float64(listed), "changes")
		})
	}
}
