package history_test

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

const day = 24 * time.Hour

var monday = time.Date(2026, 3, 2, 0, 0, 0, 0, time.UTC)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// node is the usage history store of one node in a simulated cluster.
type node struct {
	*history.Store
	t    *testing.T
	site *simulated.Site
	dir  string
}

func open(t *testing.T, site *simulated.Site, cfg history.Config) *node {
	cfg.Dir = cmp.Or(cfg.Dir, t.TempDir())
	n := &node{site.Open(cfg), t, site, cfg.Dir}
	t.Cleanup(n.close)
	return n
}

func (n *node) close() { n.site.Close(n.Store) }

func installLicense(site *simulated.Site) {
	site.Install(lease.License{ID: "l", Vendor: "acme", Tenant: lease.DefaultTenant, Entitlements: []lease.Entitlement{
		{Feature: "cad", Version: "1", Serial: "1", Count: 10}, {Feature: "units", Version: "1", Serial: "2", Count: 100},
		{Feature: "cfd", Version: "1", Serial: "3", Terms: lease.Terms{Uncounted: true, Draw: lease.Draw{Of: "units", Cost: 20, Per: 1}}},
	}})
}

// recordLeases records the given number of leases of one second each. Their long instance IDs make the records large.
func recordLeases(site *simulated.Site, leases int) {
	for i := range leases {
		c := site.Checkout("cad", 1, lease.Principal{User: fmt.Sprint("u", i%7)})
		c.InstanceID = strings.Repeat("x", 120)
		site.Apply(c)
		site.ApplyAfter(time.Second, simulated.CheckIn(c))
	}
}

func (n *node) maintain() history.Status {
	n.t.Helper()
	n.Persist()
	if err := n.Maintain(n.t.Context()); err != nil {
		n.t.Fatal(err)
	}
	return n.Status()
}

func (n *node) fetch(from *node) (parts int) {
	ctx := n.t.Context()
	wanted := must(n.Wanted(ctx, must(from.Inventory(ctx))))
	for _, part := range wanted {
		in := n.NewImport()
		if err := from.Export(ctx, part, func(c *history.Chunk) error { return in.Add(ctx, c) }); err != nil {
			n.t.Fatal(err)
		}
	}
	return len(wanted)
}

// contents summarizes everything in one node's usage history.
type contents struct {
	leases, denials int
	rules           string // the policy rules that denied checkouts, concatenated
	listed, summed  history.Coverage
	totals          map[string]*hv1.Total // keyed by the feature and the value of the grouping attribute, such as a user name
}

func (n *node) read(by hv1.Part) (c contents, err error) {
	c.totals = map[string]*hv1.Total{}
	return c, n.Read(n.t.Context(), func(r *history.Reader) (err error) {
		c.summed, err = r.Summarize(history.Query{Parts: []hv1.Part{by}}, func(p *history.Piece) error {
			for _, s := range p.Series[by] {
				for _, t := range s.Totals {
					sum := cmp.Or(c.totals[s.Feature+" "+t.Key], &hv1.Total{})
					sum.Charged, sum.Checkouts, sum.Peak = sum.Charged+t.Charged, sum.Checkouts+t.Checkouts, max(sum.Peak, t.Peak)
					c.totals[s.Feature+" "+t.Key] = sum
				}
			}
			return nil
		})
		var listErr error
		c.listed, listErr = r.RecordCoverage(&history.Filter{}, 0, 0, history.Usage)
		return cmp.Or(err, listErr,
			r.Leases(history.Listing{}, func(*hv1.Lease) bool { c.leases++; return true }),
			r.Denials(history.Listing{}, func(d *hv1.Denial) bool {
				c.denials++
				c.rules += d.Rule
				return true
			}))
	})
}

func (n *node) contents() contents {
	n.t.Helper()
	c, err := n.read(hv1.Part_PART_FEATURE)
	if err != nil {
		n.t.Fatal(err)
	}
	return c
}

func TestDateRangeOperationsAgreeWithANaiveModel(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	pick := func() history.Range {
		return history.Dates(lease.Date(1+random.IntN(40)), lease.Date(1+random.IntN(40)))
	}
	for range 300 {
		var list history.Ranges
		has := map[lease.Date]bool{}
		for range random.IntN(6) {
			r := pick()
			list = list.With(r)
			for date, to := r.Span(); date < to; date++ {
				has[date] = true
			}
		}
		asked := pick()
		from, to := asked.Span()
		count := map[lease.Date]int{}
		for want, parts := range map[bool]history.Ranges{true: list.Within(asked), false: list.Lacking(asked)} {
			for _, part := range parts {
				for date, end := part.Span(); date < end; date++ {
					if count[date]++; has[date] != want || count[date] > 1 || date < from || date >= to {
						t.Fatalf("%v in %v: date %d is wrongly in %v", asked, list, date, parts)
					}
				}
			}
		}
		if len(count) != int(max(to-from, 0)) {
			t.Fatalf("%v in %v: the parts have %d dates", asked, list, len(count))
		}
	}
}

func TestSizeLimitDeletesOldestRecordsButKeepsTheirTotals(t *testing.T) {
	site := simulated.NewSite("c1", monday)
	small, full := open(t, site, history.Config{Retention: history.Retention{UsageMiB: 1}}), open(t, site, history.Config{})
	installLicense(site)
	const days, perDay = 6, 1500
	for range days {
		recordLeases(site, perDay)
		site.Pass(day - perDay*time.Second)
		small.maintain()
	}
	status, c := small.maintain(), small.contents()
	if size := must(os.Stat(history.FileOf(small.dir, "c1"))).Size(); status.Squeezed == nil || size > 2<<20 || status.Bytes > 2<<20 {
		t.Errorf("the file has %d bytes, and the status is %+v", size, status)
	}
	if c.leases < perDay || c.leases >= days*perDay || c.listed.Gaps[0].Reason != history.Expired {
		t.Errorf("%d records are left, with the coverage %+v", c.leases, c.listed)
	}
	if got := c.totals["cad "]; got.Checkouts != days*perDay || got.Charged != days*perDay*1000 || !c.summed.Complete() {
		t.Errorf("the totals are %v, with the coverage %+v", got, c.summed)
	}
	if full.maintain(); small.fetch(full) > 0 {
		t.Error("the node fetched records that it had deleted")
	}
}

func TestFloodOfDenialsDoesNotEvictUsageRecords(t *testing.T) {
	site := simulated.NewSite("c1", monday)
	n := open(t, site, history.Config{Retention: history.Retention{UsageMiB: 1, DenialsMiB: 1}})
	roomForSummary := open(t, site, history.Config{Retention: history.Retention{DenialsMiB: 1}})
	installLicense(site)
	recordLeases(site, 2000)
	site.Pass(day)
	const flood = 8000
	for i := range flood {
		site.ApplyAfter(time.Millisecond, site.Checkout(fmt.Sprint("unknown-", i), 1, lease.Principal{User: fmt.Sprint(strings.Repeat("u", 100), i)}))
	}
	status, c := n.maintain(), n.contents()
	if c.leases != 2000 || !c.listed.Complete() || c.denials != flood || status.Bytes < 2<<20 {
		t.Errorf("on the day of the flood, %d leases and %d denials are left in %d bytes", c.leases, c.denials, status.Bytes)
	}

	n.close()
	site.Pass(day)
	roomForSummary.maintain()
	if c = roomForSummary.contents(); c.leases != 2000 || c.denials == flood || !c.summed.Complete() {
		t.Errorf("on the next day, %d leases and %d denials are left, with the coverage %+v", c.leases, c.denials, c.summed)
	}
}

func TestShortDiskDeletesAndDropsNoRecords(t *testing.T) {
	if testing.Short() {
		t.Skip("the history must be too large to count as small")
	}
	site := simulated.NewSite("c1", monday)
	n := open(t, site, history.Config{Headroom: func() int64 { return -1 << 30 }})
	installLicense(site)
	const days, perDay = 4, 22_000
	for range days {
		recordLeases(site, perDay)
		site.Pass(day - perDay*time.Second)
		n.Persist()
	}
	if status, c := n.maintain(), n.contents(); status.Squeezed != nil || c.leases != days*perDay || !c.listed.Complete() {
		t.Errorf("%d records are left, with the coverage %+v and the status %+v", c.leases, c.listed, status)
	}
}

func TestLoweringASizeLimitFreesSpaceOnAShortDisk(t *testing.T) {
	site := simulated.NewSite("c1", monday)
	n := open(t, site, history.Config{})
	installLicense(site)
	for range 2 {
		recordLeases(site, 6000)
		site.Pass(day)
		n.Persist()
	}
	before := n.maintain().Bytes
	n.close()

	n = open(t, site, history.Config{Dir: n.dir, Retention: history.Retention{UsageMiB: 1}, Headroom: func() int64 { return -1 << 30 }})
	site.Pass(time.Second)
	if after := n.maintain().Bytes; after > before/2 {
		t.Errorf("the file had %d bytes, and has %d", before, after)
	}
}

func TestSizeLimitKeepsADayUntilItHasASummary(t *testing.T) {
	site := simulated.NewSite("c1", monday)
	n := open(t, site, history.Config{Retention: history.Retention{UsageMiB: 1}})
	installLicense(site)
	const leases = 8000
	recordLeases(site, leases)
	if status, c := n.maintain(), n.contents(); status.Squeezed != nil || c.leases != leases {
		t.Errorf("on the same day, %d records are left, and the status is %+v", c.leases, status)
	}

	site.Pass(day)
	status, c := n.maintain(), n.contents()
	if status.Squeezed == nil || c.leases == leases || c.totals["cad "].Checkouts != leases || !c.summed.Complete() {
		t.Errorf("on the next day, %d records are left, with the totals %v and the status %+v", c.leases, c.totals, status)
	}
}

func TestADamagedDatabaseIsReplacedAndSalvaged(t *testing.T) {
	site := simulated.NewSite("c1", monday)
	n, peer := open(t, site, history.Config{}), open(t, site, history.Config{})
	installLicense(site)
	const days, perDay = 5, 1000
	for range days {
		recordLeases(site, perDay)
		site.Pass(day - perDay*time.Second)
	}
	n.maintain()
	n.close()
	path := history.FileOf(n.dir, "c1")
	file := must(os.ReadFile(path))
	middle := len(file) / 2 &^ 4095
	copy(file[middle:], slices.Repeat([]byte{0xff}, 4096))
	if err := os.WriteFile(path, file, 0o600); err != nil {
		t.Fatal(err)
	}
	n = open(t, site, history.Config{Dir: n.dir})
	for deadline := time.Now().Add(time.Minute); n.Status().Damage == nil; time.Sleep(10 * time.Millisecond) {
		n.Persist()
		if _ = n.Maintain(t.Context()); time.Now().After(deadline) {
			t.Fatalf("the damage is not reported: %+v", n.Status())
		}
	}
	if c := n.contents(); c.leases < (days-2)*perDay || c.leases == days*perDay || c.listed.Complete() {
		t.Errorf("%d records were salvaged, with the coverage %+v", c.leases, c.listed)
	}
	if n.fetch(peer); n.contents().leases != days*perDay || !n.contents().listed.Complete() {
		t.Errorf("after fetching, the node has %+v", n.contents())
	}
	if err := os.Remove(path + ".damaged"); err != nil || n.maintain().Damage != nil {
		t.Errorf("deleting the damaged file does not clear the alarm: %v", err)
	}
}

func TestFailedWriteIsReportedAsAGapInUsageHistory(t *testing.T) {
	site, dir := simulated.NewSite("c1", monday), t.TempDir()+"/history"
	if err := os.WriteFile(dir, nil, 0o600); err != nil { // a file at this path prevents the directory's creation
		t.Fatal(err)
	}
	n := open(t, site, history.Config{Dir: dir})
	installLicense(site)
	recordLeases(site, 10)
	if _, err := n.read(hv1.Part_PART_FEATURE); !errors.Is(err, history.ErrUnavailable) || n.Status().WriteError == nil {
		t.Fatalf("a report gives %v, and the status is %+v", err, n.Status())
	}
	if err := os.Remove(dir); err != nil {
		t.Fatal(err)
	}
	recordLeases(site, 5)
	if c := n.contents(); c.leases != 5 || c.listed.Complete() || c.listed.Gaps[0].To != lease.DateOf(monday.Add(10*time.Second)) {
		t.Errorf("the node has %d records, with the coverage %+v", c.leases, c.listed)
	}
	if site.Pass(2 * time.Minute); n.Status().WriteError != nil {
		t.Errorf("the alarm does not clear: %v", n.Status().WriteError)
	}
}

func TestHistoryImportRefusesMalformedRecordsAndDataOfOtherClusters(t *testing.T) {
	site := simulated.NewSite("c1", monday)
	n := open(t, site, history.Config{})
	installLicense(site)
	for _, c := range []*history.Chunk{
		{ClusterId: "c2"},
		{ClusterId: "c1", Stream: history.Usage, Leases: []*hv1.Lease{{Count: 1}}},
		{ClusterId: "c1", Stream: 7},
		{ClusterId: "c1", Summaries: []*hv1.Summary{{Day: 1}}},
	} {
		if err := n.NewImport().Add(t.Context(), c); !errors.Is(err, history.ErrBadChunk) {
			t.Errorf("%v: %v", c, err)
		}
	}
}
