//go:build linux

package e2e

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// The browser tests rely on these properties of the site.
func TestRealisticSiteHasEveryIngredient(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startRealisticSite(t)
	t.Run("pools", s.checkPools)
	t.Run("leases and waiting requests", s.checkLeasesAndQueue)
	t.Run("access tokens", s.checkTokens)
	t.Run("history", s.checkHistory)
	t.Run("denials", s.checkDenials)
}

func (s *realisticSite) checkPools(t *testing.T) {
	pools := s.status(t).Pools
	features, vendors := map[string]bool{}, map[string]bool{}
	for _, p := range pools {
		features[p.Feature] = true
		if p.External == nil {
			vendors[p.Vendor] = true
		}
	}
	if len(features) < 38 || len(vendors) != 4 {
		t.Errorf("the site has %d features of %d vendors", len(features), len(vendors))
	}
	unused := slices.Sorted(maps.Keys(features))[:3]
	now := time.Now().UTC().Format(time.RFC3339)
	inAMonth := time.Now().AddDate(0, 0, 30).UTC().Format(time.RFC3339)
	for _, c := range []struct {
		what    string
		want    int
		matches func(*pb.PoolStatus) bool
	}{
		{"the standard edition with free seats", 1, func(p *pb.PoolStatus) bool {
			return p.Feature == "cad" && p.Terms.GetVariant() == "standard" && p.Total == 10 && p.GetFree() > 0
		}},
		{"the premium edition in use", 1, func(p *pb.PoolStatus) bool {
			return p.Feature == "cad" && p.Terms.GetVariant() == "premium" && p.Total == 1 && p.InUse == 1
		}},
		{"full", 4, func(p *pb.PoolStatus) bool { return !p.Uncounted && p.Total > 0 && p.InUse == p.Total }},
		{"waiting requests", 2, func(p *pb.PoolStatus) bool { return p.Queued > 0 }},
		{"unused, and first by name", 3, func(p *pb.PoolStatus) bool { return slices.Contains(unused, p.Feature) && p.InUse == 0 }},
		{"expiring within 30 days", 3, func(p *pb.PoolStatus) bool { return len(p.Ends) > 0 && p.Ends[0].At > now && p.Ends[0].At < inAMonth }},
		{"renewed, and in its grace days", 1, func(p *pb.PoolStatus) bool { return p.Feature == "drafting" && p.Total == 0 }},
		{"not renewed, and in its grace days", 1, func(p *pb.PoolStatus) bool { return p.InGrace > 0 }},
		{"acme's render", 1, func(p *pb.PoolStatus) bool { return p.Feature == "render" && p.Vendor == "acme" }},
		{"delta's render", 1, func(p *pb.PoolStatus) bool { return p.Feature == "render" && p.Vendor == "delta" }},
		{"a suite in use", 1, func(p *pb.PoolStatus) bool { return p.Terms.GetSuite() && p.InUse > 0 }},
		{"license tokens in use", 1, func(p *pb.PoolStatus) bool { return p.Feature == "units" && p.Drawn > 0 }},
		{"named users", 1, func(p *pb.PoolStatus) bool { return p.Terms.GetNamedUsers() && p.InUse > 0 }},
		{"mirrored", 2, func(p *pb.PoolStatus) bool { return p.External != nil && p.InUse > 0 }},
		{"reservations", 2, func(p *pb.PoolStatus) bool { return p.Reserved > 0 }},
	} {
		found := slices.DeleteFunc(slices.Clone(pools), func(p *pb.PoolStatus) bool { return !c.matches(p) })
		if len(found) != c.want {
			t.Errorf("%s: %d pools, want %d: %v", c.what, len(found), c.want, found)
		}
	}
}

func (s *realisticSite) checkLeasesAndQueue(t *testing.T) {
	hour := uint32(time.Hour.Milliseconds())
	var borrowers []string
	for _, l := range s.leases(t, "") {
		switch {
		case l.State == "borrowed":
			borrowers = append(borrowers, l.User)
		case l.External == nil && l.RemainingMs < hour:
			t.Errorf("a lease expires within an hour: %v", l)
		}
	}
	slices.Sort(borrowers)
	if !slices.Equal(borrowers, realisticBorrowers) {
		t.Errorf("the borrowers are %v", borrowers)
	}
	queue, err := pb.NewQueueClient(s.conn.Client).QueueList(t.Context(), &pb.QueueListRequest{})
	if err != nil || len(queue.Places) != len(realisticWaiters) {
		t.Fatalf("the queue is %v: %v", queue, err)
	}
	for _, p := range queue.Places {
		// A silent request also expires after the TTL of its pool, which a lease of that pool shows.
		if p.RemainingMs < hour || s.leases(t, p.Items[0].Feature)[0].RemainingMs < hour {
			t.Errorf("a waiting request expires within an hour: %v", p)
		}
	}
}

func (s *realisticSite) checkTokens(t *testing.T) {
	if len(s.userTokens) != 25 {
		t.Errorf("%d users have an access token", len(s.userTokens))
	}
	check := func(token, role, tenant, user string) {
		conn := s.dial(t, token)
		defer conn.Close()
		me, err := pb.NewAccessClient(conn.Client).WhoAmI(t.Context(), &pb.WhoAmIRequest{})
		if err != nil || me.Role != role || me.Tenant != tenant || me.User != user {
			t.Errorf("the token of the %s %q belongs to %v: %v", role, user, me, err)
		}
	}
	check(s.adminToken, "admin", "", "")
	check(s.managerToken, "manager", "default", "")
	for user, token := range s.userTokens {
		check(token, "client", "default", user)
	}
}

func (s *realisticSite) checkHistory(t *testing.T) {
	// Each period has a working day, whenever the test runs.
	for _, daysAgo := range [][2]int{{s.historyDays, s.historyDays - 4}, {2, 1}, {1, 0}} {
		from := time.Now().AddDate(0, 0, -daysAgo[0]).Format(time.RFC3339)
		to := time.Now().AddDate(0, 0, -daysAgo[1]).Format(time.RFC3339)
		usage, err := s.conn.Cluster.Usage(t.Context(), &pb.UsageRequest{From: from, To: to, PageSize: 30})
		if err != nil || len(usage.Records) < 30 {
			t.Errorf("%d leases from %s to %s: %v", len(usage.GetRecords()), from, to, err)
		}
	}
}

func (s *realisticSite) checkDenials(t *testing.T) {
	for _, d := range realisticDenials {
		conn := s.dial(t, s.userTokens[d.user])
		defer conn.Close()
		own, err := conn.History.Denials(t.Context(), &pb.DenialsRequest{User: d.user, PageSize: 1})
		if err != nil || len(own.Denials) != 1 {
			t.Fatalf("%s: the user's denials are %v: %v", d.kind, own, err)
		}
		got := own.Denials[0]
		if got.Feature != d.feature || got.Host != d.host || got.Count != d.count || got.Variant != d.edition || lease.Reason(got.Reason) != d.reason {
			t.Errorf("%s: the user's newest denial is %v", d.kind, got)
		}
		if _, err := conn.Seats.Checkout(t.Context(), d.checkoutRequest()); err == nil || client.ReasonOf(err) != d.reason {
			t.Errorf("%s: the repeated request returns %v", d.kind, err)
		}
		plain, err := conn.Seats.Preview(t.Context(), &pb.PreviewRequest{Feature: d.feature, User: d.user, Host: d.host})
		want := slices.Contains(strings.Fields("edition vendor version count"), d.kind)
		if err != nil || plain.Granted != want {
			t.Errorf("%s: the preview for any one seat of the feature is %v: %v", d.kind, plain, err)
		}
	}
}

func TestAfternoonZoneIsAtTwoInTheAfternoonAtAnyHour(t *testing.T) {
	for hour := range 24 {
		now := time.Date(2027, 1, 2, hour, 30, 0, 0, time.UTC)
		zone := afternoonZone(now)
		named, err := time.LoadLocation(zone.String())
		if err != nil {
			t.Skip("no time zone database: ", err)
		}
		if now.In(zone).Hour() != 14 || now.In(named).Hour() != 14 {
			t.Errorf("%v is %v in %s", now, now.In(named), zone)
		}
	}
}

func TestRealisticSiteHasTheSameRecentDemandWheneverItStarts(t *testing.T) {
	recentRates := func(start time.Time) (rates []float64) {
		s := &realisticSite{zone: afternoonZone(start)}
		workload := s.workloads(start)[0]
		for hoursAgo := range 72 {
			rates = append(rates, workload.Rate(start.Add(-time.Duration(hoursAgo)*time.Hour)))
		}
		return rates
	}
	thursday := time.Date(2027, 1, 7, 14, 30, 0, 0, time.UTC)
	want := recentRates(thursday)
	for hour := range 7 * 24 {
		start := thursday.Add(time.Duration(hour) * time.Hour)
		if got := recentRates(start); !slices.Equal(got, want) {
			t.Fatalf("a site that starts on %s has the rates %v, want %v", start.Format(time.RFC1123), got, want)
		}
	}
}
