package debuglog

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// These tests generate FlexNet servers, import their logs, and compare the renewal report with what was generated.

const (
	loggedDays  = 30
	seatsBought = 20
	seatPrice   = 100
)

var firstLoggedDay = utc("2025-01-01 00:00:00")

// purchase is a feature whose users all hold a seat from 9:00 to 17:00, every day from the day on which it was bought.
type purchase struct {
	name                      string
	users, boughtOn, reserved int
	// people is the size of a team whose members take turns, if it is larger than users.
	people int
	// unusedFrom is the day from which nobody uses the feature, or 0.
	unusedFrom int
}

type flexServer struct {
	name      string
	purchases []purchase
	// The options file has NOLOG IN and NOLOG OUT before the day nologUntil.
	nologUntil int
	// The options file has them from the day nologFrom, unless that is 0.
	nologFrom int
	// vendor is the name of the daemon, if it is not derived from that of the server.
	vendor string
	// rotated is true if the log begins after the daemon's first start.
	rotated bool
}

func (x *flexServer) daemon() string { return cmp.Or(x.vendor, x.name+"d") }

// log returns the log of some days. The daemon restarts on each day on which something was bought.
func (x *flexServer) log(from, to int) string {
	var text strings.Builder
	write := func(clock, format string, args ...any) {
		fmt.Fprintf(&text, "%s (%s) %s \n", clock, x.daemon(), fmt.Sprintf(format, args...))
	}
	for n := from; n < to; n++ {
		date := firstLoggedDay.AddDate(0, 0, n).Format("1/2/2006")
		owned := slices.DeleteFunc(slices.Clone(x.purchases), func(p purchase) bool { return p.boughtOn > n })
		write(" 0:00:00", "TIMESTAMP %s", date)
		if slices.ContainsFunc(owned, func(p purchase) bool { return p.boughtOn == n }) && (n > 0 || !x.rotated) {
			write(" 0:00:01", "Server started on %s for:", x.name)
			for _, p := range owned {
				write(" 0:00:01", "%s", p.name)
			}
			write(" 0:00:01", "EXTERNAL FILTERS are OFF")
		}
		silent := n < x.nologUntil || n >= cmp.Or(x.nologFrom, loggedDays)
		for _, step := range [][2]string{{" 9:00:00", "OUT"}, {"17:00:00", "IN"}} {
			for _, p := range owned {
				for user := 0; user < p.users && !silent && n < cmp.Or(p.unusedFrom, loggedDays); user++ {
					write(step[0], "%s: %q user%d@desk", step[1], p.name, (n*p.users+user)%max(p.people, p.users))
				}
			}
		}
		if silent && n%3 == 0 {
			write("18:00:00", "DENIED: %q late@desk  (Licensed number of users already reached. (-4,342))", owned[0].name)
		}
		write("23:59:59", "TIMESTAMP %s", date)
	}
	return text.String()
}

// mirrorAndPrice reports the pools of a server, and enters each of them as a product.
func (s *site) mirrorAndPrice(x *flexServer) {
	claim := s.Apply(lease.ClaimMirror{Tenant: lease.DefaultTenant, Name: x.name, Process: "p", StaleAfter: time.Hour}).Claim
	update := lease.UpdateMirror{Tenant: lease.DefaultTenant, Name: x.name, Claim: claim, Complete: true}
	for _, p := range x.purchases {
		facts := lease.ExternalFacts{Total: seatsBought}
		if p.reserved > 0 {
			facts.Reservations = []lease.ExternalReservation{{For: lease.Subject{Type: lease.SubjectUser, Name: "boss"}, Seats: p.reserved}}
		}
		key := lease.ExternalKey{Server: "27000@" + x.name, Vendor: x.daemon(), Feature: p.name}
		update.Pools = append(update.Pools, lease.ExternalChange{ExternalKey: key, ExternalFacts: facts})
	}
	s.mustApply(update)
	s.price(x)
}

func (s *site) price(x *flexServer) {
	products := lease.SetProducts{Tenant: lease.DefaultTenant}
	for _, p := range x.purchases {
		products.Changes = append(products.Changes, lease.ProductChange{Vendor: x.daemon(), Name: p.name, Features: []string{p.name},
			Seats: new(int64(seatsBought)), Cents: new(int64(100 * seatPrice))})
		if x.vendor != "" {
			products.Changes[len(products.Changes)-1].Server = x.name
		}
	}
	s.mustApply(products)
}

func (s *site) mustApply(cmd lease.Command) {
	s.t.Helper()
	if refusal := s.Apply(cmd).Refusal; refusal != nil {
		s.t.Fatal(refusal)
	}
	s.store.Load().Persist()
}

func (s *site) renewalRows() map[string]*pb.RenewalPool {
	rows := map[string]*pb.RenewalPool{}
	for _, row := range must(s.reports.Renewal(s.t.Context(), &pb.RenewalRequest{})).Pools {
		rows[row.Feature] = row
	}
	return rows
}

func (s *site) wantNoSaving(row *pb.RenewalPool, reason string) {
	s.t.Helper()
	if row.AnnualSaving != nil || row.AnnualCost == nil || !strings.Contains(strings.Join(row.Warnings, " "), reason) {
		s.t.Errorf("want a cost, no saving and a warning with %q: %v", reason, row)
	}
}

func (s *site) wantAdvice(row *pb.RenewalPool, seats, days int) {
	s.t.Helper()
	s.want(fmt.Sprintln(row.Feature, seats, (seatsBought-seats)*seatPrice, days)+"[]",
		fmt.Sprintln(row.Feature, row.GetRecommended(), row.GetAnnualSaving(), int(row.ObservedDays+0.1))+fmt.Sprint(row.Warnings))
}

func newSiteAfterTheLogs(t *testing.T) *site {
	return newSite(t, firstLoggedDay.AddDate(0, 0, loggedDays))
}

func TestGeneratedSitesGetOnlyTheSavingsForWhichTheyHaveEvidence(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			if testing.Short() && seed != 1 {
				t.Skip("one site is enough for a short run")
			}
			t.Parallel()
			rnd := rand.New(rand.NewPCG(seed, 0))
			s := newSiteAfterTheLogs(t)
			servers := []*flexServer{{name: "north"}, {name: "south"}, {name: "east", nologUntil: loggedDays - 3*int(seed)}}
			for _, x := range servers {
				late, earlier := loggedDays-1-rnd.IntN(19), 1+rnd.IntN(8)
				users := func() int { return 1 + rnd.IntN(6) }
				x.purchases = []purchase{{users: users()}, {}, {users: users(), boughtOn: late}, {boughtOn: late},
					{users: users(), boughtOn: earlier}, {boughtOn: earlier}, {users: 3 + users(), reserved: rnd.IntN(2) * users()}, {users: 3 + users(), reserved: users()}}
				for i := range x.purchases {
					x.purchases[i].name = fmt.Sprint(x.name, i)
				}
				s.mirrorAndPrice(x)
				for _, end := range []int{1 + rnd.IntN(loggedDays), late, loggedDays} { // the log is imported again as it grows
					s.importLogs(Options{Server: "27000@" + x.name}, x.log(0, end))
				}
			}
			s.maintain()
			rows := s.renewalRows()
			var rules []lease.Rule
			for _, x := range servers {
				for _, p := range x.purchases {
					switch row := rows[p.name]; {
					case x.nologUntil > 0:
						s.wantNoSaving(row, "NOLOG")
					case loggedDays-p.boughtOn < 21:
						s.wantNoSaving(row, "before "+firstLoggedDay.AddDate(0, 0, p.boughtOn).Format(time.DateOnly))
					case p.reserved > 0:
						s.wantNoSaving(row, "policy apply --from-options")
						rules = append(rules, lease.Rule{Kind: lease.RuleReserve, Vendor: x.daemon(), Feature: p.name, Seats: p.reserved,
							Who: lease.Subject{Type: lease.SubjectUser, Name: "boss"}})
					default:
						s.wantAdvice(row, p.users, loggedDays-p.boughtOn)
					}
				}
			}
			s.mustApply(lease.ApplyPolicy{Expected: lease.AnyVersion, Policy: lease.Policy{Tenant: lease.DefaultTenant, Rules: rules}})
			rows = s.renewalRows()
			for _, x := range servers[:2] {
				for _, p := range x.purchases[6:] {
					s.wantAdvice(rows[p.name], p.users+p.reserved, loggedDays)
				}
			}
		})
	}
}

// included returns a rule for each of the first users of the generated logs.
func included(vendor, feature string, users int) (rules []lease.Rule) {
	for i := range users {
		who := lease.Subject{Type: lease.SubjectUser, Name: fmt.Sprint("user", i)}
		rules = append(rules, lease.Rule{Kind: lease.RuleInclude, Vendor: vendor, Feature: feature, Who: who})
	}
	return rules
}

func TestGeneratedSitesWithNamedSeatsTwinServersAndStoppedLogs(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			if testing.Short() && seed != 1 {
				t.Skip("one site is enough for a short run")
			}
			t.Parallel()
			rnd := rand.New(rand.NewPCG(seed, 1))
			users := func() int { return 3 + rnd.IntN(4) }
			named := purchase{name: "named", users: users(), people: 8 + rnd.IntN(8)}
			open := purchase{name: "open", users: users(), people: seatsBought + 1}
			retired := purchase{name: "retired", users: users(), unusedFrom: 1 + rnd.IntN(20)}
			reserving := purchase{name: "solver", users: users(), reserved: users()}
			free := purchase{name: "solver", users: users()}
			stopped := &flexServer{name: "stopped", nologFrom: 5 + rnd.IntN(19), purchases: []purchase{{name: "cad", users: users()}, {name: "cam"}}}
			servers := []*flexServer{
				stopped,
				{name: "math", purchases: []purchase{named, open}},
				{name: "idle", purchases: []purchase{retired}},
				{name: "eu", vendor: "fead", purchases: []purchase{reserving}},
				{name: "us", vendor: "fead", purchases: []purchase{free}},
			}

			s := newSiteAfterTheLogs(t)
			for _, x := range servers {
				s.mirrorAndPrice(x)
				s.importLogs(Options{Server: "27000@" + x.name}, x.log(0, loggedDays))
			}
			boss := lease.Subject{Type: lease.SubjectUser, Name: "boss"}
			rules := slices.Concat(included("mathd", "named", seatsBought), included("mathd", "open", open.people),
				[]lease.Rule{{Kind: lease.RuleReserve, Vendor: "fead", Feature: "solver", Seats: reserving.reserved, Who: boss}})
			s.mustApply(lease.ApplyPolicy{Expected: lease.AnyVersion, Policy: lease.Policy{Tenant: lease.DefaultTenant, Rules: rules}})
			s.maintain()

			rows := map[string]*pb.RenewalPool{}
			for _, row := range must(s.reports.Renewal(t.Context(), &pb.RenewalRequest{})).Pools {
				rows[row.Feature+strings.TrimPrefix(row.Server, "27000")] = row
			}
			lastCheckout := firstLoggedDay.AddDate(0, 0, stopped.nologFrom-1).Format(time.DateOnly)
			s.wantNoSaving(rows["cad@stopped"], "no checkout after "+lastCheckout)
			s.wantNoSaving(rows["cam@stopped"], "no checkout after "+lastCheckout)
			s.wantNoSaving(rows["named@math"], fmt.Sprintf("lists 20 users, and %d of them used it", named.people))
			s.wantAdvice(rows["open@math"], open.users, loggedDays)
			s.wantAdvice(rows["retired@idle"], retired.users, loggedDays)
			s.wantAdvice(rows["solver@eu"], reserving.users+reserving.reserved, loggedDays)
			s.wantAdvice(rows["solver@us"], free.users, loggedDays)
		})
	}
}

func TestLogOfAServerWithoutAMirrorCountsFromThePurchaseOfAFeature(t *testing.T) {
	x := &flexServer{name: "lic", purchases: []purchase{{name: "cad", users: 2}, {name: "idle"}, {name: "heat", boughtOn: 26}}}
	for name, files := range map[string][]string{"one file": {x.log(0, loggedDays)}, "rotated at the restart": {x.log(0, 26), x.log(26, loggedDays)}} {
		t.Run(name, func(t *testing.T) {
			s := newSiteAfterTheLogs(t)
			s.price(x)
			for _, text := range files {
				s.importLogs(Options{}, text)
			}
			rows := s.renewalRows()
			s.wantAdvice(rows["cad"], 2, loggedDays)
			s.wantAdvice(rows["idle"], 0, loggedDays)
			s.wantNoSaving(rows["heat"], "before 2025-01-27")
		})
	}
}

// The first list of a log does not say which of its features are new.
func TestUnusedFeatureCountsOnlyFromTheFirstListOfARotatedLog(t *testing.T) {
	s := newSiteAfterTheLogs(t)
	restarted := &flexServer{name: "eu", rotated: true, purchases: []purchase{{name: "cad", users: 2}, {name: "heat", boughtOn: 26}}}
	steady := &flexServer{name: "us", rotated: true, purchases: []purchase{{name: "cam", users: 3}, {name: "idle"}}}
	for _, x := range []*flexServer{restarted, steady} {
		s.mirrorAndPrice(x)
		s.importLogs(Options{}, x.log(0, loggedDays))
	}
	rows := s.renewalRows()
	s.wantAdvice(rows["cad"], 2, loggedDays)
	s.wantNoSaving(rows["heat"], "before 2025-01-27")
	s.wantAdvice(rows["idle"], 0, loggedDays)
}

// Earlier releases stored the daemon's latest list for the whole log.
func TestRepeatedImportCorrectsTheListOfAnEarlierImport(t *testing.T) {
	s := newSiteAfterTheLogs(t)
	x := &flexServer{name: "lic", purchases: []purchase{{name: "cad", users: 2}, {name: "heat"}}}
	s.mirrorAndPrice(x)
	s.importLogs(Options{}, x.log(0, loggedDays))
	s.wantAdvice(s.renewalRows()["heat"], 0, loggedDays)
	x.purchases[1].boughtOn = 26
	s.importLogs(Options{Replace: true}, x.log(0, loggedDays))
	s.wantNoSaving(s.renewalRows()["heat"], "before 2025-01-27")
}

// The daemon lists another feature in the afternoon, and a checkout begins before that and after it.
func TestChangedListOfFeaturesDoesNotChangeTheUsage(t *testing.T) {
	var sums []string
	for _, added := range []string{"", "heat"} {
		s := newSite(t, march)
		s.importLogs(Options{}, fmt.Sprintf(` 8:00:00 (lmgrd) TIMESTAMP 2/10/2025
 8:00:00 (acme) Server started on lic1 for: cad
 9:00:00 (acme) OUT: "cad" ann@ws1
 9:00:00 (acme) OUT: "cad" bob@ws1
 6:00:00 (acme) IN: "cad" bob@ws1
15:00:00 (acme) Server started on lic1 for: cad %s
16:00:00 (acme) OUT: "cad" kim@ws1
 1:00:00 (acme) IN: "cad" kim@ws1
`, added))
		s.maintain()
		sums = append(sums, s.sums(&pb.UsageSumsRequest{By: "user"})+"; "+s.leases())
		s.want(sums[0], sums[len(sums)-1])
	}
}

func TestFollowerBeginsAnotherImportOnlyIfTheListOfFeaturesChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(9 * time.Hour)
		s := newFollowed(t)
		restart := func(features string) {
			s.log("Server started on lic1 for: "+features, "EXTERNAL FILTERS are OFF", `OUT: "cad" ann@ws`)
			s.pass(2 * time.Minute)
		}
		s.log("TIMESTAMP 1/1/2000")
		restart("cad")
		stop := s.start()
		s.pass(2 * time.Minute)
		s.wantLogged(1, "the policy defines no groups")
		restart("cad")
		restart("cad heat")
		stop()
		defer s.start()()
		s.pass(2 * time.Minute)
		var lists [][]string
		for _, l := range must(s.store.Load().Logs(t.Context(), "")) {
			lists = append(lists, l.Features)
		}
		s.want("[[cad] [cad heat]]", lists)
		s.want("3", must(s.reports.UsageSums(t.Context(), &pb.UsageSumsRequest{})).Sums[0].Checkouts)
	})
}
