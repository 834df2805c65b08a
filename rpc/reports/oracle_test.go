package reports

import (
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// mixedLicense has shared seats, license tokens, a suite and an unused feature.
const mixedLicense = `seatkeeper-license/1
license: mixed
vendor: acme
tenant: default
cluster: any
issued: 2026-01-01

feature: cad
version: 1.0
count: 6
expiry: never
serial: 1
share: host max 4

feature: sim
version: 1.0
count: 4
expiry: 2027-06-30
serial: 2
share: none

feature: units
version: 1.0
count: 100
expiry: never
serial: 3

feature: cfd
version: 1.0
count: uncounted
expiry: never
serial: 4
tokens: 20 of units

feature: unused
version: 1.0
count: 50
expiry: never
serial: 5
`

func newMixedSite(t *testing.T) *site {
	s := newEmptySite(t)
	l := must(license.Parse([]byte(mixedLicense)))
	l.Entitlements = append(l.Entitlements, lease.Entitlement{Feature: "office", Version: "1.0", Count: 3, Serial: "6",
		Package: lease.Package{Suite: true, Components: []lease.Component{{Feature: "draw", Count: 1}, {Feature: "paint", Count: 1}}}})
	if refusal := s.Install(l); refusal != nil {
		t.Fatal(refusal)
	}
	return s
}

func newEmptySite(t *testing.T) *site {
	return (&site{Site: simulated.NewSite("c1", sunday), t: t}).addNode(history.Retention{})
}

// addNode adds a node to the simulated cluster. The new node's usage history has only the log entries from now on.
func (s *site) addNode(keep history.Retention) *site {
	n := &site{Site: s.Site, t: s.t, store: s.Open(history.Config{Dir: s.t.TempDir(), Retention: keep})}
	s.t.Cleanup(n.store.Close)
	n.api = New(n)
	return n
}

// fetch copies from the node "from" the usage history that this node lacks.
func (s *site) fetch(from *site) {
	ctx := s.t.Context()
	for _, part := range must(s.store.WantedNow(ctx, must(from.store.Inventory(ctx)))) {
		in := s.store.NewImport()
		if err := from.store.Export(ctx, part, func(c *history.Chunk) error { return in.Add(ctx, c) }); err != nil {
			s.t.Fatal(err)
		}
	}
}

func (s *site) maintain() {
	s.t.Helper()
	s.store.Persist()
	if err := s.store.Maintain(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
}

func stamp(t time.Time) string { return t.Format(time.RFC3339Nano) }

// observed is a period during which the ledger's counts of seats in use did not change.
type observed struct {
	from, to time.Time
	inUse    map[string]int
}

// runRandomWorkload runs random requests, policy changes and outages for some days, and returns what the ledger counted.
func (s *site) runRandomWorkload(random *rand.Rand, steps int, each func()) (truth []observed) {
	var held []lease.Checkout
	features := []string{"cad", "sim", "cfd", "draw", "paint"}
	for range steps {
		o := observed{from: s.Now(), inUse: map[string]int{}}
		s.ReadStale(func(ld *lease.Ledger) {
			for _, p := range ld.Pools("") {
				o.inUse[p.Feature] += p.InUse
			}
		})
		pause := time.Duration(1+random.IntN(40*60*1000)) * time.Millisecond
		switch n := random.IntN(100); {
		case n < 2:
			s.Outage(time.Minute + pause*time.Duration(random.IntN(100)))
			continue
		case n < 6:
			groups := []lease.PolicyGroup{{Name: "a", Members: []string{fmt.Sprint("u", random.IntN(4)), "u1"}}, {Name: "b", Members: []string{fmt.Sprint("u", random.IntN(4))}}}
			s.ApplyAfter(pause, lease.ApplyPolicy{Policy: lease.Policy{Tenant: lease.DefaultTenant, Groups: groups}, Expected: lease.AnyVersion})
		case n < 52 || len(held) == 0:
			c := s.Checkout(features[random.IntN(len(features))], 1+random.IntN(2),
				lease.Principal{User: fmt.Sprint("u", random.IntN(4)), Host: fmt.Sprint("h", random.IntN(3)), Project: fmt.Sprint("p", random.IntN(3))})
			if c.Items[0].Feature == "draw" && random.IntN(2) == 0 {
				c.Items = append(c.Items, lease.Item{Feature: "paint", Count: 1})
			}
			if s.ApplyAfter(pause, c).Refusal == nil {
				held = append(held, c)
			}
		default:
			i := random.IntN(len(held))
			s.ApplyAfter(pause, simulated.CheckIn(held[i]))
			held = append(held[:i], held[i+1:]...)
		}
		o.to = s.Now()
		truth = append(truth, o)
		each()
	}
	return truth
}

// expectedUsage returns the seat-seconds and the peak of each feature in a period, according to the ledger's counts.
func expectedUsage(truth []observed, from, to time.Time) (seconds map[string]float64, peaks map[string]int) {
	seconds, peaks = map[string]float64{}, map[string]int{}
	for _, o := range truth {
		length := min(o.to.UnixMilli(), to.UnixMilli()) - max(o.from.UnixMilli(), from.UnixMilli())
		for feature, n := range o.inUse {
			if length > 0 && n > 0 {
				seconds[feature] += float64(n) * float64(length) / 1000
				peaks[feature] = max(peaks[feature], n)
			}
		}
	}
	return seconds, peaks
}

func (s *site) sums(by string, from, to time.Time) *pb.UsageSumsResponse {
	return must(s.api.UsageSums(s.t.Context(), &pb.UsageSumsRequest{By: by, From: stamp(from), To: stamp(to)}))
}

func (s *site) checkSums(truth []observed, from, to time.Time) {
	s.t.Helper()
	want, peaks := expectedUsage(truth, from, to)
	for _, by := range []string{"feature", "version", "user", "host", "project", "group"} {
		got, answer := map[string]float64{}, s.sums(by, from, to)
		for _, sum := range answer.Sums {
			got[sum.Feature] += sum.ChargedSeconds
			// A lease that is granted just before an outage counts toward the peak but adds no seat time. After an outage, the
			// reported peak can therefore be higher than the expected peak.
			if by == "feature" && int(sum.Peak) != peaks[sum.Feature] && (int(sum.Peak) < peaks[sum.Feature] || len(answer.Coverage.Gaps) == 0) {
				s.t.Errorf("%v to %v: the peak of %s is %d, but the ledger counted %d", from, to, sum.Feature, sum.Peak, peaks[sum.Feature])
			}
		}
		for _, feature := range []string{"cad", "sim", "cfd", "units", "draw", "paint", "office"} {
			if math.Abs(got[feature]-want[feature]) > 1e-4 || answer.Truncated {
				s.t.Fatalf("%v to %v by %s: %s has %.3f seat seconds, but the ledger counted %.3f; %v", from, to, by, feature, got[feature], want[feature], answer.Coverage)
			}
		}
	}
}

// The reported seat time and peaks equal what the ledger counted, in every grouping and period, whether a report is computed
// from individual usage records or from daily summaries.
func TestUsageReportsAgreeWithTheLedgersSeatCounts(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			s, random := newMixedSite(t), rand.New(rand.NewPCG(seed, 1))
			truth := s.runRandomWorkload(random, 500, func() {})
			s.Pass(time.Second)
			end := truth[len(truth)-1].to
			for range 2 {
				s.checkSums(truth, sunday, end)
				for range 3 {
					from := sunday.Add(time.Duration(random.Int64N(int64(end.Sub(sunday)))).Truncate(time.Millisecond))
					s.checkSums(truth, from, from.Add(time.Duration(random.Int64N(int64(end.Sub(from)))).Truncate(time.Millisecond)))
				}
				s.maintain()
			}
			for _, request := range []*pb.ConcurrencyRequest{{Unit: "day", Zone: "Asia/Kathmandu"}, {StepMs: 7 * 3600_000}, {StepMs: 10_000_001}} {
				request.From, request.To, request.Feature = stamp(sunday), stamp(end), "units"
				s.checkChart(truth, request, end)
			}
		})
	}
}

func (s *site) checkChart(truth []observed, request *pb.ConcurrencyRequest, end time.Time) {
	s.t.Helper()
	points := must(s.api.Concurrency(s.t.Context(), request)).Points
	if len(points) < 5 {
		s.t.Fatalf("%v has %d points", request, len(points))
	}
	start := func(i int) time.Time {
		switch {
		case i == len(points):
			return end
		case request.StepMs > 0:
			return sunday.Add(time.Duration(i) * time.Duration(request.StepMs) * time.Millisecond)
		}
		return must(time.Parse(time.RFC3339, points[i].Start))
	}
	for i, p := range points {
		served := 0.0
		for _, o := range truth {
			served += float64(max(min(o.to.UnixMilli(), start(i+1).UnixMilli())-max(o.from.UnixMilli(), start(i).UnixMilli()), 0)) / 1000
		}
		seconds, peaks := expectedUsage(truth, start(i), start(i+1))
		if p.NoData != (served == 0) || int(p.Peak) < peaks["units"] || served > 0 && (math.Abs(p.Mean-seconds["units"]/served) > 1e-6 || p.GetCapacity() != 100) {
			s.t.Errorf("%v: step %d is %v, but the ledger counted a peak of %d and %.0f seat seconds in %.0f s", request, i, p, peaks["units"], seconds["units"], served)
		}
	}
}

// The reported usage of a past period never changes, even after later changes of user groups or outages.
func TestUsageOfAPastPeriodNeverChanges(t *testing.T) {
	s, random := newMixedSite(t), rand.New(rand.NewPCG(5, 1))
	usage := func(until time.Time) *pb.UsageSumsResponse {
		answer := &pb.UsageSumsResponse{}
		for _, sum := range s.sums("group", sunday, until).Sums {
			// Ignore the number of denials. That number can still change, because a denied request may be granted within the next
			// hour.
			if sum.Denials = 0; sum.Checkouts > 0 {
				answer.Sums = append(answer.Sums, sum)
			}
		}
		return answer
	}
	first := map[time.Time]*pb.UsageSumsResponse{}
	s.runRandomWorkload(random, 400, func() {
		if random.IntN(20) == 0 {
			first[s.Now()] = usage(s.Now())
		}
	})
	s.maintain()
	for until, was := range first {
		is := usage(until)
		if len(is.Sums) != len(was.Sums) {
			t.Fatalf("until %v:\nwas %v\n is %v", until, was, is)
		}
		for i := range was.Sums {
			if !proto.Equal(was.Sums[i], is.Sums[i]) {
				t.Fatalf("until %v:\nwas %v\n is %v", until, was.Sums[i], is.Sums[i])
			}
		}
	}
}

// allReports returns one response of each kind of report.
func (s *site) allReports() []proto.Message {
	ctx := s.t.Context()
	list := []proto.Message{
		must(s.api.Usage(ctx, &pb.UsageRequest{})),
		must(s.api.Denials(ctx, &pb.DenialsRequest{Totals: true})),
		must(s.api.Heatmap(ctx, &pb.HeatmapRequest{Zone: "Europe/Berlin"})),
		must(s.api.Concurrency(ctx, &pb.ConcurrencyRequest{From: stamp(sunday), Unit: "day", Zone: "America/Denver"})),
		must(s.api.Renewal(ctx, &pb.RenewalRequest{CostBy: "project"})),
		must(s.api.UsageSums(ctx, &pb.UsageSumsRequest{User: "u1", By: "project"})),
	}
	return append(list, s.sums("user", sunday, s.Now()), s.sums("group", sunday, s.Now()))
}

func (s *site) wantSameReports(other *site) {
	s.t.Helper()
	theirs := other.allReports()
	for i, own := range s.allReports() {
		if !proto.Equal(own, theirs[i]) {
			s.t.Errorf("the nodes differ in their %T:\n%.600v\n%.600v", own, fmt.Sprint(own), fmt.Sprint(theirs[i]))
		}
	}
}

func TestLateJoiningNodeReportsItsHistoryGapAndThenFillsIt(t *testing.T) {
	old, random := newMixedSite(t), rand.New(rand.NewPCG(6, 1))
	old.runRandomWorkload(random, 300, func() {})
	late, joined := old.addNode(history.Retention{}), old.Now()
	old.runRandomWorkload(random, 200, func() {})
	old.maintain()
	late.maintain()
	answer := late.sums("user", sunday, old.Now())
	if gap := answer.Coverage.Gaps[0]; !answer.Truncated || gap.Reason != "missing" || gap.From != sunday.Format(time.RFC3339) || gap.To != joined.Format(time.RFC3339) {
		t.Errorf("a node that joined at %v reports %v", joined, answer.Coverage)
	}
	for range 2 { // fetching the missing history a second time must change nothing
		late.fetch(old)
		late.maintain()
		late.wantSameReports(old)
	}
}

func TestReportsUseDailySummariesAfterIndividualUsageRecordsExpire(t *testing.T) {
	full := newMixedSite(t)
	short := full.addNode(history.Retention{RecordDays: 2})
	short.fetch(full)
	full.runRandomWorkload(rand.New(rand.NewPCG(7, 1)), 700, func() {})
	full.maintain()
	short.maintain()
	heir := full.addNode(history.Retention{})
	heir.fetch(short)
	ctx, day := t.Context(), 24*time.Hour
	for _, s := range []*site{short, heir} {
		if got, want := s.sums("user", sunday, sunday.Add(4*day)), full.sums("user", sunday, sunday.Add(4*day)); !proto.Equal(got, want) || len(want.Sums) == 0 {
			t.Errorf("from summaries: %v\nfrom records: %v", got, want)
		}
		chart := &pb.ConcurrencyRequest{From: "2026-03-30T00:00:00+02:00", To: "2026-04-02T00:00:00+02:00", Unit: "day", Zone: "Europe/Berlin"}
		if got, want := must(s.api.Concurrency(ctx, chart)), must(full.api.Concurrency(ctx, chart)); !proto.Equal(got, want) {
			t.Errorf("from summaries: %v\nfrom records: %v", got, want)
		}
		if part := s.sums("user", sunday.Add(time.Hour), sunday.Add(4*day)); !part.Coverage.Rounded {
			t.Errorf("a part of a day without records is not marked as rounded: %v", part.Coverage)
		}
		if list := must(s.api.Usage(ctx, &pb.UsageRequest{})); !list.Truncated || list.Coverage.Gaps[0].Reason != "expired" {
			t.Errorf("the list of leases does not say that old records have expired: %v", list.Coverage)
		}
	}
}

// A node that replays its Raft log applies many days of usage before it has written them to its history database. If those days
// are already older than the retention period, they must still be summarized before their records are deleted.
func TestOldUsageRecordsAreSummarizedBeforeDeletionEvenIfNotYetOnDisk(t *testing.T) {
	full := newMixedSite(t)
	replay := sync.OnceFunc(func() {
		for range 6 {
			release := full.hold("cad", "ann", "")
			full.Pass(time.Hour)
			release()
			full.Pass(23 * time.Hour)
		}
	})
	// The history store asks for the free disk space (Headroom) after it summarizes old usage records and before it deletes them.
	// Once armed is true, the test uses that callback to add more usage at exactly that moment.
	var armed atomic.Bool
	short := &site{Site: full.Site, t: t, store: full.Open(history.Config{Dir: t.TempDir(), Retention: history.Retention{RecordDays: 2},
		Headroom: func() int64 {
			if armed.Load() {
				replay()
			}
			return 1 << 40
		}})}
	t.Cleanup(short.store.Close)
	short.api = New(short)
	short.fetch(full)
	armed.Store(true)
	short.maintain()
	end := sunday.Add(4 * 24 * time.Hour)
	if got := short.sums("user", sunday, end); got.Truncated || len(got.Sums) != 1 || got.Sums[0].ChargedSeconds != 4*3600 {
		t.Errorf("want one hour on each of four days, got %v", got)
	}
}

// A node that is down when a lease is released has no usage record of that lease, so its reports for the hours before the
// downtime are incomplete too. After the node has fetched the missing records, its reports must equal those of a node that
// stayed up, including whether a request that was denied before the downtime was later granted.
func TestUsageReportIsMarkedIncompleteIfTheNodeMissedTheEndOfALease(t *testing.T) {
	full, dir := newEmptySite(t), t.TempDir()
	start := func() *site {
		n := &site{Site: full.Site, t: t, store: full.Open(history.Config{Dir: dir})}
		t.Cleanup(n.store.Close)
		n.api = New(n)
		return n
	}
	flaky := start()
	full.license("a", "acme", "cad", "1.0", 1)
	release := full.hold("cad", "ann", "")
	full.Pass(10 * time.Hour)
	full.hold("cad", "bob", "") // this checkout is denied, because ann holds the only seat
	full.Pass(time.Minute)
	full.Close(flaky.store)
	full.Pass(time.Minute)
	release()
	release = full.hold("cad", "bob", "")
	full.Pass(time.Hour)
	release()
	full.Pass(48 * time.Hour)
	flaky = start()
	flaky.maintain()
	full.maintain()
	if morning := flaky.sums("user", sunday, sunday.Add(9*time.Hour)); !morning.Truncated {
		t.Errorf("a report that lacks a lease claims to be complete: %v", morning)
	}
	flaky.fetch(full)
	flaky.maintain()
	flaky.wantSameReports(full)
}
