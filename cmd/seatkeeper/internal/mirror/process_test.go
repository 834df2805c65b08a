package mirror

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestSeatTrackedByBothSeatkeeperAndAThirdPartyServerIsCountedOnce(t *testing.T) {
	withSite(t, 10, func(t *testing.T, s *site) {
		s.checkOutDirectly("eve ws9")
		s.start()
		s.Apply(lease.Checkout{Session: lease.SessionRef{ID: lease.SessionID{1}}, Items: oneSeat, Principal: lease.Principal{User: `CORP\ann`, Host: "ws1.example.com"}})
		s.book("job", "bob")
		s.book("pod", "")
		pass(every)
		// Of the 10 seats, Ann and Eve use one each, and two are set aside for the job and the pod. The pod has no user name, but
		// Eve must not be mistaken for its user.
		s.want(`CORP\ann eve`, 6)
		s.checkOutDirectly("Ann WS1")
		s.checkOutDirectly("root pod-7")
		s.checkOutDirectly("bob cn01")
		pass(every)
		s.want(`CORP\ann bob eve root`, 6)
		s.cancel("job") // Seatkeeper no longer sets a seat aside for the job, but the job's program keeps running
		s.checkInDirectly("eve")
		pass(every)
		s.want(`CORP\ann bob root`, 7)
	})
}

func TestAnyHostOptionMatchesThirdPartyCheckoutsToLeasesOnOtherHosts(t *testing.T) {
	for anyHost, users := range map[bool]string{false: "ann ann", true: "ann"} {
		withSite(t, 2, func(t *testing.T, s *site) {
			s.start(func(c *settings) { c.anyHost = anyHost })
			s.Apply(lease.Checkout{Session: lease.SessionRef{ID: lease.SessionID{1}}, Items: oneSeat, Principal: lease.Principal{User: "ann", Host: "login"}})
			s.checkOutDirectly("ann cn01")
			pass(every)
			s.want(users, 2-len(s.leases()))
		})
	}
}

func TestSeatIsFreeWhenItsJobEndsEvenIfAnOlderLmstatReportStillListsIt(t *testing.T) {
	withSite(t, 1, func(t *testing.T, s *site) {
		var endsDuringPoll atomic.Bool
		s.start(func(c *settings) {
			c.read = func(ctx context.Context) ([]byte, error) {
				text, err := s.lmstat(ctx)
				if time.Sleep(100 * time.Millisecond); endsDuringPoll.Load() {
					s.checkInDirectly("ann")
					s.cancel("job")
				}
				return text, err
			}
		})
		s.book("job", "ann")
		s.checkOutDirectly("ann cn01")
		pass(every)
		s.want("ann", 0)
		endsDuringPoll.Store(true)
		pass(every)
		s.want("", 1)
	})
}

func TestThirdPartyCheckoutsOfAJobAreAttributedToItsUserAndProject(t *testing.T) {
	withSite(t, 4, func(t *testing.T, s *site) {
		s.checkOutDirectly("desk ws1")
		s.start()
		s.Apply(lease.MakeBooking{ID: "job", For: time.Hour, Items: []lease.Item{{Feature: "flow", Count: 3}}, Only: lease.Principal{User: "ann", Project: "wing"}})
		for range 3 {
			s.checkOutDirectly("ann cn01")
		}
		pass(every)
		s.want("ann ann ann desk", 0)
		if p, l := s.pools()[0], s.leases()[1]; p.InUse != 4 || p.Reserved != 0 || l.Principal.Project != "wing" || l.Principal.Host != "cn01" {
			t.Errorf("%d in use, %d reserved, the job's lease is for %+v", p.InUse, p.Reserved, l.Principal)
		}
		pass(time.Hour) // the job's booking of seats expires, but the job keeps running
		s.want("ann ann ann desk", 0)
	})
}

func TestAlarmNamesTheUserWhoTookASeatThatWasSetAsideForAJob(t *testing.T) {
	withSite(t, 2, func(t *testing.T, s *site) {
		s.start()
		s.book("a", "ann")
		s.book("b", "ann")
		s.book("waits", "ann")
		s.checkOutDirectly("eve ws9")
		pass(every)
		s.want("eve", 0, "eve@ws9")
		if s.cancel("a"); s.book("waits", "ann") {
			t.Fatal("a job got the external checkout's seat")
		}
		pass(every)
		s.want("eve", 0)
		s.checkInDirectly("eve")
		s.checkOutDirectly("dan ws8")
		pass(every)
		s.want("dan", 0)
		s.checkInDirectly("dan")
		if pass(every); !s.book("waits", "ann") {
			t.Fatal("the job still waits")
		}
	})
}

func TestPoolSizeFollowsTheSeatTotalOnTheThirdPartyServer(t *testing.T) {
	for _, licensed := range []bool{true, false} {
		withSite(t, 5, func(t *testing.T, s *site) {
			s.checkOutDirectly("eve ws9")
			s.start(func(c *settings) {
				if licensed {
					s.License("flow", 8)
					describedByLicense("flow")(c)
				}
			})
			for _, total := range []int{8, 2, 5} {
				s.setTotal(total)
				pass(every)
				s.want("eve", total-1)
			}
		})
	}
}

func TestUnreachableThirdPartyServerBlocksNewGrantsButJobsKeepTheirSeats(t *testing.T) {
	withSite(t, 5, func(t *testing.T, s *site) {
		s.checkOutDirectly("eve ws9")
		s.start()
		s.book("runs", "ann")
		s.setTotal(0)
		pass(stale - every)
		s.want("eve", 3)
		pass(every)
		s.want("eve", 0, "no new seats are granted, because the mirror has no current report: connection refused")
		pass(10 * time.Minute)
		if !s.book("runs", "ann") || s.book("new", "ann") {
			t.Error("want the running job booked, and the new one waiting")
		}
		if age := s.gauge("seatkeeper_mirror_report_age_seconds"); age != 781 || s.gauge("seatkeeper_alarms_active") != 1 {
			t.Errorf("age %v, want 781 s and an alarm", age)
		}
		s.setTotal(5)
		pass(every)
		s.want("eve", 2)
	})
}

func TestNoSeatsAreGrantedForAFeatureThatAThirdPartyServerNoLongerLists(t *testing.T) {
	withSite(t, 5, func(t *testing.T, s *site) {
		s.checkOutDirectly("eve ws9")
		s.start()()
		s.start(withReport("total other 1"))
		pass(stale + every)
		s.want("eve", 1, "does not list: flow")
		pass(forgetAfter)
		s.want("", 1)
	})
}

func TestLeasesKeepTheirIDsWhenAStandbyTakesOverPollingAThirdPartyServer(t *testing.T) {
	withSite(t, 5, func(t *testing.T, s *site) {
		s.checkOutDirectly("eve ws9")
		s.checkOutDirectly("dan ws8")
		kill := s.start()
		s.start()
		eve := s.leases()[0].Ref
		pass(5 * time.Minute)
		kill()
		s.checkInDirectly("dan")
		s.checkOutDirectly("bob ws7")
		pass(20 * time.Second)
		s.want("dan eve", 3) // the leases are out of date, because the standby process has not taken over polling yet
		pass(20 * time.Second)
		s.want("bob eve", 3)
		if pass(5 * time.Minute); s.leases()[0].Ref != eve {
			t.Error("eve's lease was replaced during the takeover")
		}
	})
}

func TestOnlyOneProcessPollsTheThirdPartyServerIfManyStartAtOnce(t *testing.T) {
	for range 20 { // the leader election is a race, so a single round could miss a bug
		withSite(t, 5, func(t *testing.T, s *site) {
			var polls atomic.Int32
			for range 16 {
				s.launch(func(c *settings) {
					c.read = func(ctx context.Context) ([]byte, error) { polls.Add(1); return s.lmstat(ctx) }
				})
			}
			if pass(time.Second); polls.Load() != 1 {
				t.Errorf("%d processes polled the server, want 1", polls.Load())
			}
		})
	}
}

func TestStandbyTakesOverIfPollingAThirdPartyServerHangs(t *testing.T) {
	withSite(t, 5, func(t *testing.T, s *site) {
		s.checkOutDirectly("eve ws9")
		s.start(func(c *settings) {
			c.read = func(ctx context.Context) ([]byte, error) { <-ctx.Done(); return nil, ctx.Err() }
		})
		s.start()
		pass(stale)
		s.want("eve", 4)
	})
}

func TestCheckoutsAreRefusedWhileNoProcessPollsTheThirdPartyServer(t *testing.T) {
	withSite(t, 5, func(t *testing.T, s *site) {
		s.checkOutDirectly("eve ws9")
		s.start()()
		pass(time.Hour)
		s.want("eve", 0, "mirror old: has not run for 1h0m0s, so no new seats are granted")
		s.expect(lease.NoSeats, "ann", "flow", 1)
		if p := s.pools()[0]; p.InUse != 1 || !p.External.Stale {
			t.Errorf("%d in use, %+v", p.InUse, p.External)
		}
		s.start()
		s.want("eve", 4)
	})
}

func TestRemovingAThirdPartyServerDeletesItsPoolsAndLeases(t *testing.T) {
	withSite(t, 5, func(t *testing.T, s *site) {
		s.checkOutDirectly("eve ws9")
		kill := s.start()
		remove := func() error {
			_, err := pb.NewMirrorsClient(s.admin).MirrorRemove(t.Context(), &pb.MirrorRemoveRequest{Name: "old"})
			return err
		}
		if err := remove(); err == nil || !strings.Contains(err.Error(), "stop all its processes") {
			t.Fatal(err)
		}
		kill()
		pass(2 * time.Minute)
		if err := remove(); err != nil {
			t.Fatal(err)
		}
		s.License("flow", 3)
		s.want("", 3)
	})
}

func TestThirdPartyFeatureNeedsANamePrefixIfItIsAlsoLicensedInSeatkeeper(t *testing.T) {
	withSite(t, 5, func(t *testing.T, s *site) {
		s.checkOutDirectly("eve ws9")
		kill := s.start()
		s.License("flow", 10)
		pass(every)
		s.want("eve", 10, "set mirror.prefix")
		kill()
		s.start(func(c *settings) { c.prefix = "old." })
		pass(time.Minute)
		s.want("eve", 14)
	})
}

func TestAlarmIsRaisedIfAThirdPartyServerReportsNoSeatTotal(t *testing.T) {
	withSite(t, 5, func(t *testing.T, s *site) {
		s.start(withReport("ann ws1 flow 1"))
		s.want("", 0, "the report has no total for them: flow")
	})
}

func TestInstalledLicenseSetsThePoolSizeIfAThirdPartyServerReportsNoTotal(t *testing.T) {
	withSite(t, 5, func(t *testing.T, s *site) {
		s.License("flow", 10)
		list := mutableReport("# nothing is in use")
		s.start(withMutableReport(list), describedByLicense("flow"), func(c *settings) { c.headroomPercent = 20 })
		s.want("", 8)
		list.Store(new("ann ws1 flow 3"))
		pass(every)
		s.want("ann", 5)
	})
}

func TestNoSeatsOfAThirdPartyServerAreGrantedBeforeItFirstResponds(t *testing.T) {
	withSite(t, 0, func(t *testing.T, s *site) {
		s.License("flow", 10)
		s.start(describedByLicense("flow"))
		s.want("", 0, "connection refused")
		s.setTotal(4)
		pass(every)
		s.want("", 4)
	})
}

func TestMirroringAThirdPartyServerDoesNotModifyThePolicy(t *testing.T) {
	withSite(t, 5, func(t *testing.T, s *site) {
		s.start(func(c *settings) { c.headroomPercent = 20 })
		s.policy(lease.Policy{Rules: []lease.Rule{{Kind: lease.RuleExclude, Feature: "flow", Who: lease.Subject{Type: lease.SubjectUser, Name: "eve"}}}})
		s.checkOutDirectly("eve ws9")
		pass(every)
		s.want("eve", 3)
		s.Read(func(ld *lease.Ledger) {
			if p := ld.Policy(""); p.Version != 1 || len(p.Rules) != 1 || len(p.Groups) != 0 {
				t.Errorf("policy %+v", p)
			}
		})
	})
}

func TestClientsCannotUseAProjectNameThatIsReservedForInternalUse(t *testing.T) {
	withSite(t, 5, func(t *testing.T, s *site) {
		s.start(func(c *settings) { c.headroomSeats = 2 })
		who := lease.Principal{User: "u9", Project: "mirror:old"}
		for name, refusal := range map[string]*lease.Refusal{
			"checkout":                 s.checkout(who, "flow", "", 1),
			"as the mirror's instance": s.Apply(lease.Checkout{Session: lease.SessionRef{ID: lease.SessionID{2}}, Principal: who, InstanceID: who.Project, Items: oneSeat}).Refusal,
			"booking":                  s.Apply(lease.MakeBooking{ID: "job", For: time.Hour, Items: oneSeat, Only: who}).Refusal,
			"waiting booking":          s.Apply(lease.HoldBooking{Wait: time.Minute, MakeBooking: lease.MakeBooking{ID: "next", For: time.Hour, Items: oneSeat, Only: who}}).Refusal,
		} {
			if refusal == nil || refusal.Reason != lease.Forbidden {
				t.Errorf("%s: %v", name, refusal)
			}
		}
		s.want("", 3)
	})
}

func TestClientCannotGetASeatOfADownServerByUsingAnInternalProjectName(t *testing.T) {
	withSite(t, 5, func(t *testing.T, s *site) {
		s.start()
		s.setTotal(0)
		pass(stale + every)
		s.expect(lease.NoSeats, "ann", "flow", 1)
		if s.checkout(lease.Principal{User: "u9", Project: "mirror:old"}, "flow", "", 1) == nil {
			t.Error("the checkout was granted")
		}
	})
}

func TestSeatHeadroomIsRoundedUpButNeverTakesTheWholePool(t *testing.T) {
	for total, free := range map[int]int{1: 1, 2: 1, 5: 4, 24: 23, 50: 48} {
		withSite(t, total, func(t *testing.T, s *site) {
			s.start(func(c *settings) { c.headroomPercent = 4 })
			s.want("", free)
		})
	}
}

func TestJobDoesNotBlockTheQueueWhileItWaitsForSeatsHeldOutsideSeatkeeper(t *testing.T) {
	withSite(t, 4, func(t *testing.T, s *site) {
		s.checkOutDirectly("eve ws9")
		s.start()
		large := lease.HoldBooking{Wait: lease.MaxBookingWait, MakeBooking: lease.MakeBooking{ID: "large", For: time.Hour, Items: []lease.Item{{Feature: "flow", Count: 4}}}}
		if s.Apply(large).Refusal == nil || !s.book("small", "ann") {
			t.Fatal("want the large job waiting and the small one booked")
		}
		s.checkOutDirectly("ann cn01")
		s.checkInDirectly("eve")
		pass(every)
		if s.book("later", "bob") {
			t.Error("a later job overtook the large one, which only waits for another job")
		}
		if s.cancel("small"); s.Apply(large).Refusal != nil {
			t.Error("the large job still waits")
		}
	})
}

func TestEmptyListIsAFailedPollUnlessFeaturesAreConfigured(t *testing.T) {
	withSite(t, 5, func(t *testing.T, s *site) {
		list := mutableReport("total flow 5\nann ws1 flow 1")
		s.start(withMutableReport(list))
		list.Store(new(""))
		pass(stale + every)
		s.want("ann", 0, "the mirror has no current report: the list is empty")
		list.Store(new("total flow 5"))
		pass(every)
		s.want("", 5)
	})
}

func TestMirrorLogsALoweredCountOnceAndNotAtEveryPoll(t *testing.T) {
	withSite(t, 5, func(t *testing.T, s *site) {
		var log strings.Builder
		list := mutableReport("total units 2500000")
		stop := s.start(withMutableReport(list), func(c *settings) { c.logger = slog.New(slog.NewTextHandler(&log, nil)) })
		pass(3 * every)
		list.Store(new("total units 2500000\nann ws1 units 900000\nbob ws2 units 400000"))
		pass(3 * every)
		stop()
		for _, want := range []string{"the total of units was lowered", "the seats in use of units were lowered"} {
			if n := strings.Count(log.String(), want); n != 1 {
				t.Errorf("%q was logged %d times:\n%s", want, n, &log)
			}
		}
	})
}
