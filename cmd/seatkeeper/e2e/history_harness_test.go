//go:build linux

package e2e

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/seats"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// historyProfile has a TTL so long that a lease stays valid for a whole test without heartbeats.
var historyProfile = lease.Profile{Lifespan: 30 * time.Minute, Grace: time.Minute}

var historyFeatures = []dev.SampleFeature{unsharedFeature("cad", 4, historyProfile), unsharedFeature("solver", 1, historyProfile)}

// A historyTest is a test cluster together with the periods in which the test has generated usage history.
type historyTest struct {
	*testCluster
	periods []*closedPeriod
	denied  int // how many users have been denied
}

// A closedPeriod is a past time range in which the test generated usage. It holds the usage reports that were fetched when the
// range ended.
type closedPeriod struct {
	from, to time.Time
	reports  *historyReports
}

// newHistoryTest starts a cluster with the features and the user groups that recordPeriod uses.
func newHistoryTest(t *testing.T, options ...clusterOption) *historyTest {
	t.Helper()
	h := &historyTest{testCluster: startCluster(t, append(options, withFrequentSnapshots(), withFeatures(historyFeatures...))...)}
	h.defineGroups(t)
	return h
}

func (h *historyTest) defineGroups(t *testing.T) {
	t.Helper()
	h.mustRun(t, h.Nodes, "policy", "apply", writeTempFile(t, "policy.yaml", "groups:\n  - {name: design, members: [ann, bob]}\n  - {name: analysis, members: [cy, keeper]}\n"))
}

// mustRun runs a command that must succeed, with the addresses of some nodes. It returns stdout followed by stderr.
func (h *historyTest) mustRun(t *testing.T, nodes []*dev.Node, args ...string) string {
	t.Helper()
	stdout, stderr := runExpecting(t, cli.ExitOK, h.adminEnv(nodes...), args...)
	return stdout + stderr
}

func (h *historyTest) followers(t *testing.T) []*dev.Node {
	t.Helper()
	leader := h.leader(t)
	return slices.DeleteFunc(slices.Clone(h.Nodes), func(n *dev.Node) bool { return n == leader })
}

// heldSeat is a lease in its own session.
type heldSeat struct {
	id              uint64
	user            string
	count           int32
	session, secret string
	// Each pair is a lower and an upper bound on the time at which the lease began or ended.
	began, ended [2]time.Time
}

// wallTime returns the time without its monotonic reading. The usage history records wall-clock dates, and a virtual
// machine may set its wall clock by several milliseconds each second.
func wallTime() time.Time { return time.Now().Round(0) }

// seatSeconds returns a lower and an upper bound on the seat time that the leases used.
func seatSeconds(leases ...heldSeat) (bounds [2]float64) {
	for _, x := range leases {
		bounds[0] += float64(x.count) * x.ended[0].Sub(x.began[1]).Seconds()
		bounds[1] += float64(x.count) * x.ended[1].Sub(x.began[0]).Seconds()
	}
	return bounds
}

// request asks for seats in a new session, and returns a lease ID of 0 if none is free. Requests are numbered, so a retry has
// no second effect.
func (h *historyTest) request(t *testing.T, user, feature string, count int32) heldSeat {
	t.Helper()
	session, err := seats.OpenSession(&cli.App{}, seats.SessionFlags{})
	if err != nil {
		t.Fatal(err)
	}
	seat := heldSeat{user: user, count: count, session: session.ID, secret: session.Secret}
	seat.began[0] = wallTime()
	eventually(t, "a response to the checkout of "+user, func() error {
		r, err := h.conn.Seats.Checkout(t.Context(), &pb.CheckoutRequest{Items: []*pb.Item{{Feature: feature, Count: count}},
			User: user, Host: user + "-ws", SessionId: seat.session, SessionSecret: seat.secret, Seq: 1})
		if err == nil {
			seat.id = r.Leases[0].Id
		} else if client.ReasonOf(err) == lease.NoSeats {
			return nil
		}
		return err
	})
	seat.began[1] = wallTime()
	return seat
}

func (h *historyTest) hold(t *testing.T, user, feature string, count int32) heldSeat {
	t.Helper()
	seat := h.request(t, user, feature, count)
	if seat.id == 0 {
		t.Fatalf("%s got no seat of %s", user, feature)
	}
	return seat
}

// release checks a lease in, and returns a lower and an upper bound on the time at which it ended.
func (h *historyTest) release(t *testing.T, seat heldSeat) [2]time.Time {
	t.Helper()
	before := wallTime()
	eventually(t, "the check-in of "+seat.user, func() error {
		_, err := h.conn.Seats.Checkin(t.Context(), &pb.CheckinRequest{SessionId: seat.session, SessionSecret: seat.secret, Seq: 2})
		return err
	})
	return [2]time.Time{before, wallTime()}
}

// assertStillHeld checks that seat is active and is the only lease of the feature "solver".
func (h *historyTest) assertStillHeld(t *testing.T, seat heldSeat) {
	t.Helper()
	if got := h.leases(t, "solver"); len(got) != 1 || got[0].Id != seat.id || got[0].State != "active" {
		t.Errorf("the leases of solver are %v, want lease %d", got, seat.id)
	}
}

func parseTime(t *testing.T, text string) time.Time {
	t.Helper()
	at, err := time.Parse(time.RFC3339, text)
	if err != nil {
		t.Fatal(err)
	}
	return at
}

// date returns the current date and time according to the cluster.
func (h *historyTest) date(t *testing.T) (now time.Time) {
	t.Helper()
	eventually(t, "the cluster's date", func() error {
		st, err := h.StatusNow(t.Context(), h.conn)
		if err == nil {
			now = parseTime(t, st.Calendar)
		}
		return err
	})
	return now
}

// nextSecond waits until the cluster's clock reaches the next whole second, and returns that time.
func (h *historyTest) nextSecond(t *testing.T) time.Time {
	t.Helper()
	next := h.date(t).Truncate(time.Second).Add(time.Second)
	eventually(t, "the next second", func() error {
		if h.writeEntry(t); h.date(t).Before(next) {
			return errNotYet
		}
		return nil
	})
	return next
}

// writeEntry adds a Raft log entry that leaves no record in the usage history.
func (h *historyTest) writeEntry(t *testing.T) {
	_, _ = h.conn.Seats.Renew(t.Context(), &pb.RenewRequest{SessionId: strings.Repeat("0", 31) + "1", SessionSecret: "none"})
}

// useAllSeats checks out all four seats of the feature "cad", causes denials for two more users, and checks the seats in again.
func (h *historyTest) useAllSeats(t *testing.T) (used []heldSeat, denied []string) {
	t.Helper()
	used = []heldSeat{h.hold(t, "ann", "cad", 2), h.hold(t, "bob", "cad", 1), h.hold(t, "cy", "cad", 1)}
	for i := range 2 {
		denied = append(denied, fmt.Sprint("late-", h.denied))
		h.denied++
		if seat := h.request(t, denied[i], "cad", 1); seat.id != 0 {
			t.Fatalf("%s got a fifth seat", denied[i])
		}
	}
	h.nextSecond(t)
	for i := range used {
		used[i].ended = h.release(t, used[i])
	}
	return used, denied
}

// recordPeriod checks seats out and in, and checks that the leader's usage reports for that time range show this activity. The
// argument kept is the number of seats of the feature "solver" that the user "keeper" holds throughout.
func (h *historyTest) recordPeriod(t *testing.T, kept int32) *closedPeriod {
	t.Helper()
	p := &closedPeriod{from: h.nextSecond(t)}
	used, denied := h.useAllSeats(t)
	p.to = h.nextSecond(t)
	eventually(t, "complete reports on the new period", func() (err error) {
		if p.reports, err = h.reportsOf(t, h.leader(t), p.from, p.to); err == nil && len(p.reports.gaps()) > 0 {
			err = fmt.Errorf("gaps: %v", p.reports.gaps())
		}
		return err
	})
	r := p.reports
	if len(r.usage.Records) != len(used) || len(r.denials.Denials) != len(denied) {
		t.Fatalf("want %v and denials of %v, got %v and %v", used, denied, r.usage, r.denials)
	}
	for i, x := range r.usage.Records {
		if seat := used[i]; x.LeaseId != seat.id || x.User != seat.user || x.Count != seat.count || x.Feature != "cad" {
			t.Errorf("record %v, want %+v", x, seat)
		}
	}
	for i, x := range r.denials.Denials {
		if x.User != denied[i] || x.Reason != "no_seats" {
			t.Errorf("denial %v, want no_seats for %s", x, denied[i])
		}
	}
	if x := r.denials.Totals; x.GetDenials() != 2 || x.GetTrueDenials() != 2 || x.GetUsers() != 2 {
		t.Errorf("denial totals %v, want 2 true denials of 2 users", x)
	}
	keeper := heldSeat{count: kept, began: [2]time.Time{p.from, p.from}, ended: [2]time.Time{p.to, p.to}}
	checkSum(t, r.byUser, "cad", "ann", 1, used[0])
	checkSum(t, r.byUser, "cad", "bob", 1, used[1])
	checkSum(t, r.byUser, "cad", "cy", 1, used[2])
	checkSum(t, r.byUser, "solver", "keeper", 0, keeper)
	checkSum(t, r.byGroup, "cad", "design", 2, used[0], used[1])
	checkSum(t, r.byGroup, "cad", "analysis", 1, used[2])
	checkSum(t, r.byGroup, "solver", "analysis", 0, keeper)
	peaks := map[string]int32{}
	for _, x := range r.concurrency.Points {
		peaks[x.Feature] = max(peaks[x.Feature], x.Peak)
	}
	if peaks["cad"] != 4 || peaks["solver"] != kept {
		t.Errorf("peaks %v, want 4 of cad and %d of solver", peaks, kept)
	}
	if x := r.renewal.Pools; len(x) != 2 || x[0].Peak != 4 || x[0].Users != 3 || x[0].Checkouts != 3 || x[0].Denials != 2 || x[1].Peak != kept {
		t.Errorf("renewal %v, want cad with a peak of 4, 3 users, 3 checkouts and 2 denials, and solver with a peak of %d", x, kept)
	}
	h.periods = append(h.periods, p)
	return p
}

// checkSum checks one row of a usage summary against the leases that it should include. An absent row counts as zero.
func checkSum(t *testing.T, sums *pb.UsageSumsResponse, feature, key string, checkouts uint32, leases ...heldSeat) {
	t.Helper()
	var got *pb.UsageSum
	for _, x := range sums.Sums {
		if x.Feature == feature && x.Key == key {
			got = x
		}
	}
	const rounding = 0.01
	seconds := seatSeconds(leases...)
	if got.GetCheckouts() != checkouts || got.GetChargedSeconds() < seconds[0]-rounding || got.GetChargedSeconds() > seconds[1]+rounding {
		t.Errorf("the sum of %s for %s is {%v}, want %d checkouts and %.3f seconds", feature, key, got, checkouts, seconds)
	}
}

// historyReports has one node's usage, denial, concurrency and renewal reports for one period.
type historyReports struct {
	usage           *pb.UsageResponse
	byUser, byGroup *pb.UsageSumsResponse
	denials         *pb.DenialsResponse
	concurrency     *pb.ConcurrencyResponse
	renewal         *pb.RenewalResponse
}

type coveredReport interface {
	proto.Message
	GetCoverage() *pb.Coverage
	GetTruncated() bool
}

func (r *historyReports) all() []coveredReport {
	return []coveredReport{r.usage, r.byUser, r.byGroup, r.denials, r.concurrency, r.renewal}
}

// gaps returns the periods for which any of the reports has no usage history.
func (r *historyReports) gaps() (gaps []*pb.HistoryGap) {
	for _, report := range r.all() {
		gaps = append(gaps, missingIn(report)...)
	}
	return gaps
}

func missingIn(report coveredReport) []*pb.HistoryGap {
	return slices.DeleteFunc(slices.Clone(report.GetCoverage().GetGaps()), func(g *pb.HistoryGap) bool { return g.Reason == "outage" || g.Reason == "not_started" })
}

func (r *historyReports) differFrom(want *historyReports) error {
	for i, report := range r.all() {
		if other := want.all()[i]; !proto.Equal(report, other) {
			return fmt.Errorf("%T differs:\n got %v\nwant %v", report, report, other)
		}
	}
	return nil
}

// reportsOf asks one node for its usage history reports from start to end.
func (h *historyTest) reportsOf(t *testing.T, n *dev.Node, start, end time.Time) (*historyReports, error) {
	t.Helper()
	c := h.dial(t, h.adminToken, n)
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	from, to := start.Format(time.RFC3339), end.Format(time.RFC3339)
	var r historyReports
	var errs [6]error
	r.usage, errs[0] = c.Cluster.Usage(ctx, &pb.UsageRequest{From: from, To: to})
	r.byUser, errs[1] = c.History.UsageSums(ctx, &pb.UsageSumsRequest{From: from, To: to, By: "user"})
	r.byGroup, errs[2] = c.History.UsageSums(ctx, &pb.UsageSumsRequest{From: from, To: to, By: "group"})
	r.denials, errs[3] = c.History.Denials(ctx, &pb.DenialsRequest{From: from, To: to, Totals: true})
	r.concurrency, errs[4] = c.History.Concurrency(ctx, &pb.ConcurrencyRequest{From: from, To: to, StepMs: 15 * 60_000})
	r.renewal, errs[5] = c.History.Renewal(ctx, &pb.RenewalRequest{From: from, To: to})
	if r.renewal != nil {
		r.renewal.SettingsVersion = "" // it describes today's settings, and not the period
	}
	return &r, errors.Join(errs[:]...)
}

// checkUnchanged waits until, for each period in which the test generated usage, every node returns the usage reports that the
// leader returned when the period ended. All nodes must also return identical reports for the whole time since the first period,
// and checkUnchanged returns those reports.
func (h *historyTest) checkUnchanged(t *testing.T) (whole *historyReports) {
	t.Helper()
	for _, n := range h.Nodes {
		for i, p := range h.periods {
			eventually(t, fmt.Sprintf("the reports of %s on period %d", n.Name, i), func() error {
				got, err := h.reportsOf(t, n, p.from, p.to)
				if err != nil {
					return err
				}
				return got.differFrom(p.reports)
			})
		}
	}
	to := h.nextSecond(t)
	eventually(t, "equal reports on all nodes", func() error {
		for i, n := range h.Nodes {
			got, err := h.reportsOf(t, n, h.periods[0].from, to)
			if i == 0 {
				whole = got
			}
			if err == nil {
				err = got.differFrom(whole)
			}
			if err != nil {
				return fmt.Errorf("%s: %w", n.Name, err)
			}
		}
		return nil
	})
	return whole
}

// checkComplete is like checkUnchanged, and also waits until no report has a gap in its usage history.
func (h *historyTest) checkComplete(t *testing.T) (whole *historyReports) {
	t.Helper()
	eventually(t, "reports without gaps", func() error {
		if whole = h.checkUnchanged(t); len(whole.gaps()) > 0 {
			return fmt.Errorf("gaps: %v", whole.gaps())
		}
		return nil
	})
	return whole
}

// awaitHistoryAlarm waits until the alarm "history" about a node is raised or cleared.
func (h *historyTest) awaitHistoryAlarm(t *testing.T, n *dev.Node, raised bool) {
	t.Helper()
	eventually(t, fmt.Sprintf("the history alarm of %s (raised: %t)", n.Name, raised), func() error {
		st, err := h.StatusNow(t.Context(), h.conn)
		if err == nil && raised != slices.ContainsFunc(st.ActiveAlarms, func(a *pb.Alarm) bool { return a.Kind == "history" && h.Node(a.Subject) == n }) {
			err = fmt.Errorf("alarms: %v", st.ActiveAlarms)
		}
		return err
	})
}

// historyFile returns the path of a node's history database.
func (h *historyTest) historyFile(t *testing.T, n *dev.Node) string {
	t.Helper()
	return filepath.Join(n.Dir, "history", "usage-"+h.status(t).ClusterId+".db")
}
