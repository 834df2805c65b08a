package history_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// bill returns the charged milliseconds of a query.
func (n *node) bill(q history.Query) (charged int64, c history.Coverage) {
	n.t.Helper()
	q.Parts = []hv1.Part{hv1.Part_PART_FEATURE}
	err := n.Read(n.t.Context(), func(r *history.Reader) (err error) {
		c, err = r.Summarize(q, func(p *history.Piece) error {
			for _, s := range p.Series[hv1.Part_PART_FEATURE] {
				charged += s.Totals[0].Charged
			}
			return nil
		})
		return err
	})
	if err != nil {
		n.t.Fatal(err)
	}
	return charged, c
}

func TestTotalsAreExactOrSayThatRecordsWereDeleted(t *testing.T) {
	site := simulated.NewSite("c1", monday)
	full := open(t, site, history.Config{})
	limited := map[string]*node{
		"budget":    open(t, site, history.Config{Retention: history.Retention{UsageMiB: 1}}),
		"retention": open(t, site, history.Config{Retention: history.Retention{RecordDays: 1, SummaryDays: 2}}),
	}
	installLicense(site)
	for _, leases := range []int{50, 50, 50, 50, 6000} {
		site.Pass(time.Hour)
		recordLeases(site, leases)
		site.Pass(day - time.Hour - time.Duration(leases)*time.Second)
		for _, n := range limited {
			n.maintain()
		}
	}
	for name, n := range limited {
		differing := 0
		for from := monday; from.Before(site.Now()); from = from.Add(9 * time.Hour) {
			for _, length := range []time.Duration{2 * time.Hour, day, 3 * day} {
				for _, user := range []string{"", "u1"} {
					q := history.Query{Filter: history.Filter{User: user}, From: lease.DateOf(from), To: lease.DateOf(from.Add(length))}
					want, _ := full.bill(q)
					got, c := n.bill(q)
					if got == want {
						continue
					}
					differing++
					if c.Complete() && !c.Rounded {
						t.Errorf("%s: %v from %v for user %q: %d ms, want %d or a gap", name, length, from, user, got, want)
					}
				}
			}
		}
		if differing == 0 {
			t.Errorf("%s: nothing was deleted", name)
		}
	}
}

func TestDeletedTotalsOfAnImportAreReportedAsExpired(t *testing.T) {
	site := simulated.NewSite("c1", monday)
	n := open(t, site, history.Config{Retention: history.Retention{RecordDays: 4, SummaryDays: 4}})
	installLicense(site)
	site.Pass(time.Hour)
	n.maintain()
	from := lease.DateOf(monday.Add(-2 * day))
	to := from + history.Day
	must(n.AppendLog(t.Context(), history.LogBatch{Source: history.Source{Tenant: "lab", Vendor: "omega"}, From: from, To: to,
		Events: []lease.Event{{Kind: lease.Ended, Lease: lease.Ref{ID: 1}, Feature: "fea", Count: 1, Principal: lease.Principal{User: "ann", Host: "ws"},
			StartDate: from + 1000, Date: from + 3000, Release: lease.ReleasedNormal}}}))
	if err := n.RecordLogs(t.Context(), "", func(c lease.Command) error { site.Apply(c); return nil }); err != nil {
		t.Fatal(err)
	}
	q := history.Query{Filter: history.Filter{Tenant: "lab"}, From: from, To: to}
	n.maintain()
	if charged, c := n.bill(q); charged != 2000 || !c.Complete() {
		t.Fatalf("before the retention has passed: %d ms, %+v", charged, c)
	}
	for range 5 {
		site.Pass(day)
		n.maintain()
	}
	if charged, c := n.bill(q); charged != 0 || !slices.Equal(c.Gaps, []history.Gap{{From: from, To: to, Reason: history.Expired}}) {
		t.Errorf("after the retention has passed: %d ms, %+v", charged, c)
	}
	q.Tenant = "other"
	if _, c := n.bill(q); !c.Complete() {
		t.Errorf("another tenant's report has the gaps %+v", c.Gaps)
	}
}

func TestTenantIsSlowedDownOnlyBeyondItsDailyShare(t *testing.T) {
	site := simulated.NewSite("c1", monday)
	n := open(t, site, history.Config{Retention: history.Retention{UsageMiB: 1}})
	installLicense(site)
	start := func(most int, pause time.Duration) (started int, share history.Share) {
		for ; started < most && !share.UsedUp(); started++ {
			c := site.Checkout("cad", 1, lease.Principal{User: "ann"})
			site.ApplyAfter(pause, c)
			site.Apply(simulated.CheckIn(c))
			share = n.Share(lease.DefaultTenant)
		}
		return started, share
	}
	if started, share := start(9000, 0); !share.UsedUp() || started < 8192 {
		t.Errorf("the only tenant started %d programs: %+v", started, share)
	}

	installForSecondTenant(site)
	site.Pass(day)
	if started, share := start(1500, day/500); share.Used > 0.1 {
		t.Errorf("500 starts a day have used %g of the share after %d", share.Used, started)
	}
	if started, share := start(600, 0); !share.UsedUp() || !strings.Contains(share.String(), "history.usage_mib (1)") || started < 500 {
		t.Errorf("a loop started %d programs: %v", started, share)
	}
	if used := n.Share("paying").Used; used != 0 {
		t.Errorf("the other tenant has used %g of its share", used)
	}
	site.Pass(10 * time.Minute)
	if _, share := start(1, 0); share.UsedUp() {
		t.Errorf("after the loop has stopped: %v", share)
	}

	n.RaiseLimits(2, 0)
	n.RaiseLimits(1, 0)
	if started, share := start(600, 0); started < 500 || !share.UsedUp() || !strings.Contains(share.String(), "history.usage_mib (2)") {
		t.Errorf("twice the limit allowed %d more starts: %v", started, share)
	}
}

func installForSecondTenant(site *simulated.Site) {
	site.Install(lease.License{ID: "p", Vendor: "acme", Tenant: "paying", Entitlements: []lease.Entitlement{{Feature: "cad", Version: "1", Serial: "4", Count: 1}}})
}
