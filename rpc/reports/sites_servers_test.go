package reports

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// These tests need no model of the demand. They compare reports with each other, on sites with several third-party servers.

const campusDays = 23

// A thirdPartyServer has features that some users hold from 9:00 to 17:00 every day.
type thirdPartyServer struct {
	tenant, name string
	// format is that of its mirror's reports, or "" if it has no mirror. The format "lmstat -a" names the vendor only of the
	// features that are in use, and "list" names neither the vendor nor the server.
	format string
	users  []int // by feature
	// logged is true if its log is imported, and listed if that log begins with a list of its features.
	logged, listed bool
}

func (x *thirdPartyServer) feature(i int) string { return fmt.Sprint(x.name, "_", i) }
func (x *thirdPartyServer) daemon() string       { return x.name + "d" }

func (x *thirdPartyServer) key(i int) lease.ExternalKey {
	key := lease.ExternalKey{Server: "27000@" + x.name, Vendor: x.daemon(), Feature: x.feature(i)}
	if x.format == "list" {
		key.Server = ""
	}
	if x.format == "list" || x.format == "lmstat -a" && x.users[i] == 0 {
		key.Vendor = lease.UnknownVendor
	}
	return key
}

// source returns the names that an import gives to the server's log.
func (x *thirdPartyServer) source() history.Source {
	s := history.Source{Tenant: x.tenant, Vendor: x.daemon(), Host: x.name}
	if x.format != "" {
		s.Mirror = x.name
		s.Server = x.key(0).Server
	}
	return s
}

func randomServer(rnd *rand.Rand, tenant, name string) *thirdPartyServer {
	x := &thirdPartyServer{tenant: tenant, name: name, format: []string{"", "lmstat -a -i", "lmstat -a", "list"}[rnd.IntN(4)], listed: rnd.IntN(3) > 0}
	x.logged = x.format == "" || rnd.IntN(2) == 0
	x.users = []int{1 + rnd.IntN(5), 0, rnd.IntN(4)}
	return x
}

// poll reports the checkouts of a server that begin or end at an hour of the day.
func (s *site) poll(x *thirdPartyServer, claim, revision uint64, hourOfDay int) {
	update := lease.UpdateMirror{Tenant: x.tenant, Name: x.name, Claim: claim, Revision: revision, Complete: true}
	for i, users := range x.users {
		change := lease.ExternalChange{ExternalKey: x.key(i), ExternalFacts: lease.ExternalFacts{Total: 10}}
		for id := range uint64(users) {
			if hourOfDay == 9 {
				change.Begun = append(change.Begun, lease.ExternalCheckout{ID: id + 1, User: fmt.Sprint("user", id), Host: "desk", Count: 1})
			} else if hourOfDay == 17 {
				change.Ended = append(change.Ended, id+1)
			}
		}
		update.Pools = append(update.Pools, change)
	}
	if refusal := s.Apply(update).Refusal; refusal != nil {
		s.t.Fatal(refusal)
	}
}

// importLogOf imports the log of a server under the given names, beginning some days before the cluster.
func (s *site) importLogOf(x *thirdPartyServer, source history.Source, earlier int) {
	l := &debugLog{Source: source}
	from := lease.DateOf(sunday) - lease.Date(earlier)*history.Day
	to := lease.DateOf(sunday) + campusDays*history.Day
	for i, users := range x.users {
		if x.listed {
			l.features = append(l.features, x.feature(i))
		}
		for day := from; day < to; day += history.Day {
			for id := range users {
				l.use(x.feature(i), fmt.Sprint("user", id), day+9*hour, 8*hour)
			}
		}
	}
	s.importRecords(l.Source, l.records, from, to, l.features...)
}

func runCampus(t *testing.T, servers []*thirdPartyServer) *site {
	s := newEmptySite(t)
	s.Pass(0)
	s.store.Persist()
	mirrored := slices.DeleteFunc(slices.Clone(servers), func(x *thirdPartyServer) bool { return x.format == "" })
	claims := map[string]uint64{}
	for _, x := range mirrored {
		claims[x.name] = s.Apply(lease.ClaimMirror{Tenant: x.tenant, Name: x.name, Process: "p", StaleAfter: lease.MaxStaleAfter}).Claim
	}
	var revision uint64
	for range campusDays {
		for _, at := range [][2]int{{0, 9}, {9, 17}, {17, 24}} {
			for _, x := range mirrored {
				s.poll(x, claims[x.name], revision, at[0])
			}
			revision++
			s.Pass(time.Duration(at[1]-at[0]) * time.Hour)
		}
	}
	s.store.Persist()
	for _, x := range servers {
		if x.logged {
			s.importLogOf(x, x.source(), 0)
		}
	}
	return s
}

func (s *site) rowsByFeature(request *pb.RenewalRequest) map[string]*pb.RenewalPool {
	rows := map[string]*pb.RenewalPool{}
	request.Tenant = lease.DefaultTenant
	_, answer := s.renewal(request)
	for _, row := range answer.Pools {
		if rows[row.Feature] != nil {
			s.t.Errorf("%s has two rows", row.Feature)
		}
		rows[row.Feature] = row
	}
	return rows
}

func (s *site) wantSameRows(cause string, want, got map[string]*pb.RenewalPool) {
	s.t.Helper()
	for feature, row := range want {
		if !proto.Equal(row, got[feature]) {
			s.t.Errorf("%s changes the row\n%v to\n%v", cause, row, got[feature])
		}
	}
}

// checkReportsAgree compares the rows of the servers' features with their use, with a filtered report and with the usage report.
func (s *site) checkReportsAgree(servers []*thirdPartyServer, excluded ...string) map[string]*pb.RenewalPool {
	s.t.Helper()
	rows := s.rowsByFeature(&pb.RenewalRequest{ExcludeUsers: excluded})
	sums := must(s.api.UsageSums(s.t.Context(), &pb.UsageSumsRequest{Tenant: lease.DefaultTenant})).Sums
	for _, x := range servers {
		for i, users := range x.users {
			row := rows[x.feature(i)]
			if users == 0 && row == nil {
				continue
			}
			if users = max(users-len(excluded), 0); int(row.GetPeak()) != users || (row.GetLastUse() == "") != (users == 0) {
				s.t.Errorf("%s of %+v has %d users, but its row is %v", x.feature(i), x, users, row)
			}
			s.wantSameRows("a filter", map[string]*pb.RenewalPool{x.feature(i): row}, s.rowsByFeature(&pb.RenewalRequest{Feature: x.feature(i), ExcludeUsers: excluded}))
			var peak int32
			var hours float64
			for _, sum := range sums {
				if sum.Feature == x.feature(i) {
					peak += sum.Peak
					hours += sum.ChargedSeconds / 3600
				}
			}
			if excluded == nil && (peak != row.GetPeak() || math.Abs(hours-row.GetSeatHours()) > 0.01) {
				s.t.Errorf("the usage report has a peak of %d and %g hours for the row %v", peak, hours, row)
			}
		}
	}
	return rows
}

func (s *site) applyRules(rules ...lease.Rule) {
	policy := lease.ApplyPolicy{Expected: lease.AnyVersion, Policy: lease.Policy{Tenant: lease.DefaultTenant, Rules: rules}}
	if refusal := s.Apply(policy).Refusal; refusal != nil {
		s.t.Fatal(refusal)
	}
}

func TestFiguresOfAFeatureDependOnlyOnItsOwnServer(t *testing.T) {
	for seed := *firstSite; seed < *firstSite+uint64(max(*siteCount/2, 1)); seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			rnd := rand.New(rand.NewPCG(seed, 2))
			var servers []*thirdPartyServer
			for _, name := range []string{"north", "south", "east"} {
				servers = append(servers, randomServer(rnd, lease.DefaultTenant, name))
			}
			alone := runCampus(t, servers)
			alone.maintain()
			want := alone.checkReportsAgree(servers)
			alone.checkReportsAgree(servers, "user0")

			twin := *servers[0]
			twin.tenant = "other"
			twin.users = []int{7, 7, 7}
			twin.format = ""
			twin.logged = true
			s := runCampus(t, append(slices.Clip(servers), randomServer(rnd, lease.DefaultTenant, "west"), &twin))
			check := func(cause string) {
				s.eachSource(func() { s.wantSameRows(cause, want, s.rowsByFeature(&pb.RenewalRequest{})) })
			}
			check("another server or tenant")

			stranger := randomServer(rnd, lease.DefaultTenant, "stranger")
			stranger.format = ""
			s.importLogOf(stranger, stranger.source(), 5)
			check("the log of another server")

			// Earlier releases also gave such names to a log from another host.
			neighbor := randomServer(rnd, lease.DefaultTenant, "neighbor")
			source := servers[rnd.IntN(len(servers))].source()
			source.Vendor = neighbor.daemon()
			s.importLogOf(neighbor, source, 0)
			check("the log of another daemon on the same server")

			boss := lease.Subject{Type: lease.SubjectUser, Name: "boss"}
			s.applyRules(lease.Rule{Kind: lease.RuleReserve, Feature: "west_0", Who: boss, Seats: 1}, lease.Rule{Kind: lease.RuleExclude, Feature: "west_2", Who: boss})
			check("a rule for another feature")
			for _, kind := range []lease.RuleKind{lease.RuleReserve, lease.RuleMax} {
				var rules []lease.Rule
				for _, x := range servers {
					rules = append(rules, lease.Rule{Kind: kind, Feature: x.feature(0), Who: boss, Seats: 1})
				}
				s.applyRules(rules...)
				s.checkReportsAgree(servers)
			}
		})
	}
}

// A log of the same vendor daemon may come from a server whose name the import could not check.
func TestLogNeverOverrulesUseThatAMirrorRecorded(t *testing.T) {
	x := &thirdPartyServer{tenant: lease.DefaultTenant, name: "lic", format: "lmstat -a -i", users: []int{1, 4}}
	s := runCampus(t, []*thirdPartyServer{x})
	other := *x
	other.users = []int{1}
	s.importLogOf(&other, x.source(), 0)
	s.eachSource(func() { s.checkReportsAgree([]*thirdPartyServer{x}) })
}

func TestServerWithoutANameIsSelectedByItsMirror(t *testing.T) {
	s := runCampus(t, []*thirdPartyServer{{tenant: lease.DefaultTenant, name: "north", format: "list", users: []int{1}},
		{tenant: lease.DefaultTenant, name: "south", format: "list", users: []int{2}}})
	s.want("south_0", s.row(&pb.RenewalRequest{Server: "south"}).Feature)
}
