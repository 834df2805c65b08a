package mirror

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/mirror/report"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// server returns the part of an lmstat report that one server with the vendor daemon acme prints.
func server(name string, features ...string) string {
	return fmt.Sprintf("License server status: 27000@%s\n%[1]s: license server UP (MASTER) v11.19\nVendor daemon status (on %[1]s):\nacme: UP v11.19\nFeature usage info:\n%s",
		name, strings.Join(features, ""))
}

func feature(name string, total, inUse int, lines ...string) string {
	return fmt.Sprintf("Users of %s:  (Total of %d licenses issued;  Total of %d licenses in use)\n%s\n", name, total, inUse, strings.Join(lines, "\n"))
}

func holder(names string, handle, count int) string {
	return fmt.Sprintf("%s (v8.0) (lic1/27000 %d), start Fri 12/17 8:00, %d licenses", names, handle, count)
}

func TestReservationOnAThirdPartyServerIsGrantedOnlyToItsOwner(t *testing.T) {
	policy := lease.Policy{Groups: []lease.PolicyGroup{{Name: "farm", Members: []string{"batch"}}, {Name: "rack", Hosts: true, Members: []string{"cn*"}}}}
	owner := lease.Principal{User: "batch", Host: "cn01.example.com", IP: "10.1.2.3", Display: ":7", Project: "wing"}
	for _, reservation := range []string{"USER batch", "HOST cn01", "DISPLAY :7", "INTERNET 10.1.*.*", "PROJECT wing", "GROUP farm", "HOST_GROUP rack"} {
		withSite(t, 0, func(t *testing.T, s *site) {
			s.policy(policy)
			s.start(withReport(server("lic1", feature("solver", 4, 4, holder("u1 ws1 ws1", 101, 1), "3 RESERVATIONs for "+reservation+" (lic1/27000)"))))
			s.want("u1", 0)
			s.expect(lease.ReservedForOthers, "ann", "solver", 1)
			if refusal := s.checkout(owner, "solver", "", 3); refusal != nil {
				t.Errorf("%s: %v", reservation, refusal)
			}
			s.want("batch u1", 0)
		})
	}
}

func TestSeatsReservedOnAThirdPartyServerAreNotCountedTwiceWhenCheckedOut(t *testing.T) {
	for _, inPolicy := range []bool{false, true} {
		withSite(t, 0, func(t *testing.T, s *site) {
			if inPolicy {
				s.policy(lease.Policy{Rules: []lease.Rule{{Kind: lease.RuleReserve, Feature: "solver", Seats: 3, Who: lease.Subject{Type: lease.SubjectUser, Name: "batch"}}}})
			}
			idle := server("lic1", feature("solver", 10, 4, holder("u1 ws1 ws1", 101, 1), "3 RESERVATIONs for USER batch (lic1/27000)"))
			text := mutableReport(idle)
			s.start(withMutableReport(text))
			s.want("u1", 6)
			s.expect("", "batch", "solver", 3)
			s.want("batch u1", 6)
			text.Store(new(server("lic1", feature("solver", 10, 4, holder("u1 ws1 ws1", 101, 1), holder("batch node node", 102, 3)))))
			pass(every)
			s.want("batch u1", 6)
			s.Apply(lease.CheckIn{Session: s.session()})
			// The seats that were checked in return to their reservation immediately, before the next lmstat report arrives.
			s.want("u1", 6)
			text.Store(new(idle))
			pass(every)
			s.want("u1", 6)
		})
	}
}

func TestPoolOfAThirdPartyServerHasTheDetailsFromItsLmstatReport(t *testing.T) {
	withSite(t, 0, func(t *testing.T, s *site) { // the simulated clock starts on 1 January 2000
		s.start(withReport(server("lic1", feature("crane", 2, 2, `"crane" v9.0, vendor: acme, expiry: 3-jan-2000`,
			holder("u1 ws1 ws1", 101, 1), holder("u2 ws2 ws2", 201, 1)+" (linger: 6900 / 604800)",
			"u3 ws3 ws3 9.0 (v9.0) (lic1/27000 301) queued for 1 license"), feature("idle", 3, 0))))
		crane, idle := s.pools()[0], s.pools()[1]
		lastDay := lease.DateOf(time.Date(2000, 1, 4, 0, 0, 0, 0, time.Local))
		if crane.Vendor != "acme" || crane.Expiry != lastDay || len(crane.Ends) != 1 || crane.External.Highest != "9.0" || crane.External.Server != "27000@lic1" || crane.Queued != 1 {
			t.Errorf("crane: %+v %+v", crane, crane.External)
		}
		if idle.Vendor != "acme" || idle.Version != "" || !idle.External.ExpiryUnknown {
			t.Errorf("idle: %+v %+v", idle, idle.External)
		}
		u1, u2 := s.leases()[0], s.leases()[1]
		if u1.Since != lease.DateOf(time.Date(1999, 12, 17, 8, 0, 0, 0, time.Local)) || u1.RequestedVersion != "8.0" || u1.Version != "9.0" || u1.External.Linger || !u2.External.Linger {
			t.Errorf("leases: %+v %+v", u1, u2)
		}
		queue, err := s.admin.Queue().QueueList(t.Context(), &pb.QueueListRequest{})
		if err != nil || len(queue.External) != 1 || queue.External[0].Waiters[0].User != "u3" {
			t.Errorf("queue: %v, %v", queue, err)
		}
		if r := s.Apply(lease.Kill{Refs: []lease.Ref{u1.Ref}}).Refusal; r == nil || !strings.Contains(r.Message, "27000@lic1") {
			t.Errorf("kill: %v", r)
		}
		s.want("u1 u2", 3)
		s.expect(lease.BadVersion, "ann", "crane:20240101", 1)
		s.expect("", "ann", "idle:20240101", 1) // lmstat shows no version for an unused feature, so any version is granted
	})
}

func TestEachThirdPartyServerHasItsOwnPool(t *testing.T) {
	dual := feature("dual", 5, 3, holder("a h1 h1", 101, 3))
	withSite(t, 0, func(t *testing.T, s *site) {
		s.start(withReport(server("s1", dual) + server("s2", dual)))
		s.start(withReport(server("s3", dual)), func(c *settings) { c.name = "other" })
		s.want("a a a", 6)
		s.expect(lease.NoSeats, "ann", "dual", 4)
		for range 3 {
			s.expect("", "ann", "dual", 2)
		}
	})
}

func TestEachFeatureVersionOnAThirdPartyServerHasItsOwnPool(t *testing.T) {
	withSite(t, 0, func(t *testing.T, s *site) {
		s.start(withReport(`acme license pool status on lic2 (port 5054)
			paint v2019.0, pool: 1
			count: 8, # reservations: 0, inuse: 0, exp: permanent
			paint v2026.0, pool: 2
			count: 1, # reservations: 0, inuse: 1, exp: 31-dec-2030
			acme license usage status on lic2 (port 5054)
			paint v2026.0: u1@ws1 1/0 at 03/02 08:00  (handle: 41)`))
		s.expect(lease.TooManyRequested, "ann", "paint:2026.0", 8)
		s.expect(lease.NoSeats, "ann", "paint:2026.0", 1)
		s.expect("", "ann", "paint:2019.0", 8)
	})
}

func TestCheckoutOnAThirdPartyServerIsCountedUnderTheCorrectVersion(t *testing.T) {
	withSite(t, 0, func(t *testing.T, s *site) {
		line := func(version string) lease.Entitlement {
			return lease.Entitlement{Feature: "cad", Version: version, Count: 4, Serial: version, Profile: lease.DefaultProfile}
		}
		s.Apply(lease.InstallLicense{License: lease.License{ID: "cad", Vendor: "site", Tenant: lease.DefaultTenant, Entitlements: []lease.Entitlement{line("1.0"), line("2.0")}}})
		s.start(withReport(server("lic1", feature("cad", 8, 4, `"cad" v2.0, vendor: acme, expiry: permanent`, "eve ws9 ws9 (v1.0) (lic1/27000 101), start Fri 12/17 8:00, 4 licenses"))), describedByLicense("cad"))
		s.expect(lease.NoSeats, "ann", "cad:2.0", 1)
		s.expect("", "ann", "cad:1.0", 4)
	})
}

func TestJobsKeepTheirSeatsWhenAThirdPartyLicenseIsUpgraded(t *testing.T) {
	withSite(t, 0, func(t *testing.T, s *site) {
		rlm := func(version string) string {
			return "acme license pool status on lic2 (port 5054)\nflow v" + version + ", pool: 1\ncount: 2, # reservations: 0, inuse: 0, exp: permanent"
		}
		text := mutableReport(rlm("1.0"))
		s.start(withMutableReport(text))
		s.expect("", "ann", "flow", 1)
		s.book("job", "bob")
		text.Store(new(rlm("2.0")))
		pass(every)
		if s.want("ann", 0); len(s.pools()) != 1 || s.pools()[0].Version != "2.0" {
			t.Errorf("pools: %+v", s.pools())
		}
	})
}

func TestServerThatDisappearsFromTheLmstatReportRaisesAnAlarm(t *testing.T) {
	withSite(t, 0, func(t *testing.T, s *site) {
		dual := feature("dual", 5, 3, holder("a h1 h1", 101, 3))
		both := server("s1", dual) + server("s2", dual)
		text := mutableReport(both)
		s.start(withMutableReport(text))
		text.Store(new(server("s1", dual) + "----------------\nError getting status: Cannot connect to license server system. (-15,570)\n"))
		pass(every)
		s.want("a a", 4, "Cannot connect")
		pass(stale)
		s.want("a a", 2, "Cannot connect", "27000@s2 is missing from the report")
		text.Store(new(both))
		pass(every)
		s.want("a a", 4)
	})
}

func TestOveruseOnAThirdPartyServerDoesNotIncreaseThePoolSize(t *testing.T) {
	withSite(t, 0, func(t *testing.T, s *site) {
		s.start(withReport(server("lic1", feature("cad", 5, 7, holder("a h1 h1", 101, 7)))))
		if s.want("a", 0, "2 seats are in use beyond the licensed count"); s.pools()[0].Total != 5 {
			t.Errorf("pools: %+v", s.pools())
		}
	})
}

func TestLmstatCheckoutMatchesItsLeaseEvenIfTheUserNameHasASpace(t *testing.T) {
	withSite(t, 0, func(t *testing.T, s *site) {
		text := mutableReport(server("lic1", feature("hook", 3, 0)))
		s.start(withMutableReport(text))
		s.checkout(lease.Principal{User: "Lab User", Host: "pc7"}, "hook", "", 1)
		text.Store(new(server("lic1", feature("hook", 3, 1, holder("Lab User pc7 thin3", 501, 1)))))
		pass(every)
		s.want("Lab User", 2)
	})
}

func TestThirdPartyCheckoutsAreAllImportedEvenIfTheyExceedOneRaftCommand(t *testing.T) {
	withSite(t, 0, func(t *testing.T, s *site) {
		const n = 2*lease.MaxMirrorChanges + 500
		generation := func(first int) string {
			var lines []string
			for i := range n {
				lines = append(lines, holder(fmt.Sprintf("u%d ws ws", i), first+i, 1))
			}
			return server("lic1", feature("cad", n+7, n, lines...))
		}
		text := mutableReport(generation(100))
		s.start(withMutableReport(text))
		text.Store(new(generation(100 + n)))
		pass(every)
		if p := s.pools()[0]; p.InUse != n || p.Free != 7 {
			t.Errorf("%d in use, %d free", p.InUse, p.Free)
		}
	})
}

func policyWithRules(n int) (policy lease.Policy) {
	for i := range n {
		policy.Rules = append(policy.Rules, lease.Rule{Kind: lease.RuleMax, Feature: fmt.Sprint("f", i), Seats: 5, Who: lease.Subject{Type: lease.SubjectUser, Name: fmt.Sprint("u", i)}})
	}
	return policy
}

// If the last status report of a third-party server is stale, its pools must stop granting seats. That must not depend on adding
// a policy rule, because the policy may already have the maximum number of rules.
func TestStaleThirdPartyStatusBlocksCheckoutsEvenAtThePolicyRuleLimit(t *testing.T) {
	for name, c := range map[string]struct{ rules, mirrors, features int }{
		"full policy":           {lease.MaxPolicyRules, 1, 1},
		"more pools than rules": {0, 3, lease.MaxPolicyRules/3 + 1},
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, 0, func(t *testing.T, s *site) {
				s.policy(policyWithRules(c.rules))
				var list strings.Builder
				for i := range c.features {
					fmt.Fprintf(&list, "total f%d 2\n", i)
				}
				text := mutableReport(list.String())
				for m := range c.mirrors {
					s.start(withMutableReport(text), func(c *settings) { c.name, c.prefix = fmt.Sprint("m", m), fmt.Sprintf("m%d.", m) })
					s.expect("", "ann", fmt.Sprintf("m%d.f0", m), 1)
				}
				text.Store(new("connection refused"))
				pass(stale + every)
				for m := range c.mirrors {
					s.expect(lease.NoSeats, "bob", fmt.Sprintf("m%d.f0", m), 1)
				}
			})
		})
	}
}

var siteFeatures = flag.Int("features", 5000, "features of the large site, each with two holders")

func TestThirdPartyServerWithThousandsOfFeaturesCanBeMirrored(t *testing.T) {
	withSite(t, 0, func(t *testing.T, s *site) {
		features, changed, down := *siteFeatures, new(atomic.Int64), new(atomic.Bool)
		s.policy(policyWithRules(4000))
		s.start(func(c *settings) {
			c.headroomPercent, c.format = 4, report.Lmstat
			c.read = func(context.Context) ([]byte, error) {
				if down.Load() {
					return nil, errors.New("no route to host")
				}
				var list []string
				for i := range features {
					handle := 101
					if i < int(changed.Load()) {
						handle = 103
					}
					list = append(list, feature(fmt.Sprint("f", i), 50, 2, holder(fmt.Sprintf("u%d ws1 ws1", i), handle, 1), holder("eve ws2 ws2", 102, 1)))
				}
				return []byte(server("lic1", list...)), nil
			}
		})
		pools := s.pools()
		if len(pools) != features || slices.ContainsFunc(pools, func(p lease.PoolStatus) bool { return p.InUse != 2 || p.Free != 46 }) {
			t.Fatalf("%d pools, the first is %+v", len(pools), pools[:min(1, len(pools))])
		}
		written := func(changes int) int64 {
			before := s.LogBytes()
			changed.Add(int64(changes))
			pass(every)
			return s.LogBytes() - before
		}
		// These limits are in bytes of Raft log. perUpdate is for the fixed fields of each command that copies a third-party
		// server's status. perChange is for each pool in which one checkout began and one ended.
		const perUpdate, perChange = 50, 150
		for _, changes := range []int{0, 30, 300} {
			if n, most := written(changes), int64(perUpdate*(1+every/syncInterval))+int64(perChange*changes); n > most {
				t.Errorf("%d changes wrote %d bytes to the log, want at most %d", changes, n, most)
			}
		}
		s.expect("", "ann", "f7", 1)
		down.Store(true)
		pass(stale)
		if slices.ContainsFunc(s.pools(), func(p lease.PoolStatus) bool { return p.Free > 0 }) {
			t.Error("a pool has free seats although the report is stale")
		}
		s.expect(lease.NoSeats, "ann", fmt.Sprint("f", features-1), 1)
	})
}
