package mirror_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	"github.com/seatkeeper/seatkeeper/rpc/mirror"
	"github.com/seatkeeper/seatkeeper/rpc/mirror/report"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func reading(text string) func(*mirror.Config) {
	return func(c *mirror.Config) {
		c.Format, c.Read = report.Guess([]byte(text)), func(context.Context) ([]byte, error) { return []byte(text), nil }
	}
}

func TestLeasesAddUpToTheForeignHeader(t *testing.T) {
	for file, want := range map[string]map[string]int{
		"lmstat": {"flow": 27, "shared": 2, "hidden": 5, "overdrawn": 2}, "rlmstat": {"paint": 5, "sculpt": 0}, "list": {"crash": 40},
	} {
		bubble(t, 0, func(t *testing.T, s *site) {
			text, err := os.ReadFile("report/testdata/" + file + ".txt")
			if err != nil {
				t.Fatal(err)
			}
			s.start(reading(string(text)))
			got := map[string]int{}
			s.Read(func(b *lease.Book) {
				for _, p := range b.Pools("") {
					got[p.Feature] += p.InUse
				}
			})
			if !maps.Equal(got, want) {
				t.Errorf("%s: in use %v, want %v", file, got, want)
			}
		})
	}
}

func TestWhatWeGrantedIsNotCountedTwice(t *testing.T) {
	bubble(t, 10, func(t *testing.T, s *site) {
		s.take("eve ws9")
		s.start()
		s.Apply(lease.Checkout{Session: lease.SessionRef{ID: lease.SessionID{1}}, Items: oneSeat, Principal: lease.Principal{User: `CORP\ann`, Host: "ws1.example.com"}})
		s.book("job", "bob")
		s.book("pod", "")
		pass(every)
		s.want(`CORP\ann eve`, 6) // the pod, which has yet to fetch its seat, does not hide eve
		s.take("Ann WS1")
		s.take("root pod-7")
		s.take("bob cn01")
		pass(every)
		s.want(`CORP\ann eve`, 6)
		s.cancel("job") // its program goes on
		s.leave("eve")
		pass(every)
		s.want(`CORP\ann bob`, 7)
	})
}

func TestAJobOnAnotherHostIsRecognisedOnRequest(t *testing.T) {
	for anyHost, users := range map[bool]string{false: "ann ann", true: "ann"} {
		bubble(t, 2, func(t *testing.T, s *site) {
			s.start(func(c *mirror.Config) { c.AnyHost = anyHost })
			s.Apply(lease.Checkout{Session: lease.SessionRef{ID: lease.SessionID{1}}, Items: oneSeat, Principal: lease.Principal{User: "ann", Host: "login"}})
			s.take("ann cn01")
			pass(every)
			s.want(users, 2-len(s.leases()))
		})
	}
}

func TestAJobThatEndsWhileTheServerAnswersIsNoOutsider(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *site) {
		s.start(func(c *mirror.Config) {
			c.Read = func(ctx context.Context) ([]byte, error) {
				defer s.cancel("job")
				return s.lmstat(ctx)
			}
		})
		s.book("job", "ann")
		s.take("ann cn01")
		pass(every)
		s.want("", 1)
	})
}

func TestAnOutsiderWithoutASeatIsNamedAndPassesTheQueue(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *site) {
		s.start()
		s.book("a", "ann")
		s.book("b", "ann")
		s.book("waits", "ann")
		s.take("eve ws9")
		pass(every)
		s.want("", 0, "eve@ws9")
		if s.cancel("a"); s.book("waits", "ann") {
			t.Fatal("a job got the outsider's seat")
		}
		pass(every)
		s.want("eve", 0)
		s.leave("eve")
		s.take("dan ws8")
		pass(every)
		s.want("dan", 0)
		s.leave("dan")
		if pass(every); !s.book("waits", "ann") {
			t.Fatal("the job still waits")
		}
	})
}

func TestThePoolFollowsTheForeignCount(t *testing.T) {
	for _, signs := range []bool{true, false} {
		bubble(t, 5, func(t *testing.T, s *site) {
			s.take("eve ws9")
			s.start(func(c *mirror.Config) {
				if !signs {
					s.License("flow", 8)
					c.SignerKey, c.Features = "", []string{"flow"}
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

func TestASilentServerClosesThePoolAndJobsStay(t *testing.T) {
	bubble(t, 5, func(t *testing.T, s *site) {
		s.take("eve ws9")
		s.start()
		s.book("runs", "ann")
		s.setTotal(0)
		pass(stale - every)
		s.want("eve", 3)
		pass(every)
		s.want("eve", 0, "no new seats are granted, because the third-party server has not reported for at least 3m0s: connection refused")
		pass(10 * time.Minute)
		if !s.book("runs", "ann") || s.book("new", "ann") {
			t.Error("want the running job booked, and the new one waiting")
		}
		if age := s.gauge("seatkeeper_mirror_report_age_seconds"); age != 781 || s.gauge("seatkeeper_alarms") != 1 {
			t.Errorf("age %v, want 781 s and an alarm", age)
		}
		s.setTotal(5)
		pass(every)
		s.want("eve", 2)
	})
}

func TestAFeatureThatIsNoLongerListedIsClosed(t *testing.T) {
	bubble(t, 5, func(t *testing.T, s *site) {
		s.take("eve ws9")
		s.start()()
		s.start(reading("total other 1"))
		pass(stale)
		s.want("eve", 1, "does not list: flow")
	})
}

func TestTheSecondMirrorGoesOnWithTheSameLeases(t *testing.T) {
	bubble(t, 5, func(t *testing.T, s *site) {
		s.take("eve ws9")
		s.take("dan ws8")
		kill := s.start()
		s.start()
		eve := s.leases()[0].Ref
		pass(5 * time.Minute)
		kill()
		s.leave("dan")
		s.take("bob ws7")
		pass(20 * time.Second)
		s.want("dan eve", 3) // it has stood by
		pass(20 * time.Second)
		s.want("bob eve", 3)
		if pass(5 * time.Minute); s.leases()[0].Ref != eve {
			t.Error("eve has another lease")
		}
	})
}

func TestAMirrorThatGetsReportsTakesOverFromOneThatDoesNot(t *testing.T) {
	bubble(t, 5, func(t *testing.T, s *site) {
		s.take("eve ws9")
		s.start(func(c *mirror.Config) {
			c.Read = func(ctx context.Context) ([]byte, error) { <-ctx.Done(); return nil, ctx.Err() }
		})
		s.start()
		pass(stale)
		s.want("eve", 4)
	})
}

func TestWithoutAnyMirrorOutsidersKeepTheirSeatsAndNodesRaiseTheAlarm(t *testing.T) {
	bubble(t, 5, func(t *testing.T, s *site) {
		s.take("eve ws9")
		s.start()()
		pass(time.Hour)
		s.want("", 4, "mirror old: has not run for 1h")
		s.start()
		s.want("eve", 4)
	})
}

func TestRemoveLeavesNothing(t *testing.T) {
	bubble(t, 5, func(t *testing.T, s *site) {
		s.take("eve ws9")
		kill := s.start()
		m, _ := s.newMirror(func(c *mirror.Config) { c.Secret, c.SignerKey = "another", "" })
		if err := m.Remove(t.Context()); !errors.Is(err, mirror.ErrRunning) {
			t.Fatal(err)
		}
		kill()
		pass(2 * time.Minute)
		if err := m.Remove(t.Context()); err != nil {
			t.Fatal(err)
		}
		s.License("flow", 3)
		s.want("", 3)
	})
}

func TestAFeatureThatIsLicensedHereNeedsAPrefix(t *testing.T) {
	bubble(t, 5, func(t *testing.T, s *site) {
		s.take("eve ws9")
		kill := s.start()
		s.License("flow", 10)
		pass(every)
		s.want("", 10, "set mirror.prefix")
		kill()
		s.start(func(c *mirror.Config) { c.Prefix = "old." })
		pass(time.Minute)
		s.want("eve", 14)
	})
}

func TestWhatCannotBeMirroredRaisesAnAlarm(t *testing.T) {
	for alarm, change := range map[string]func(*mirror.Config){
		"trusted_keys":      func(c *mirror.Config) { c.SignerKey, _, _ = license.GenerateKey("other") },
		"has no pool":       func(c *mirror.Config) { c.SignerKey, c.Features = "", []string{"flow"} },
		"has no total":      reading("ann ws1 flow 1"),
		"name is not valid": reading(fmt.Sprintf("total %0130d 1", 0)),
	} {
		bubble(t, 5, func(t *testing.T, s *site) {
			s.start(change)
			s.want("", 0, alarm)
		})
	}
}

func TestAdministratorsNeitherSeeNorLoseTheReservations(t *testing.T) {
	bubble(t, 5, func(t *testing.T, s *site) {
		policies := pb.NewPoliciesClient(s.admin)
		apply := func(version uint64) (*pb.PolicyApplyResponse, error) {
			return policies.PolicyApply(t.Context(), &pb.PolicyApplyRequest{ExpectedVersion: &version,
				Policy: &pb.Policy{Rules: []*pb.PolicyRule{{Kind: "exclude", Feature: "flow", WhoType: "user", Who: "eve"}}}})
		}
		s.start(func(c *mirror.Config) { c.Headroom = 20 })
		first, err := apply(0)
		if err != nil {
			t.Fatal(err)
		}
		s.want("", 4)
		s.take("eve ws9")
		pass(every)
		s.want("", 3, "the policy excludes")
		got, err := policies.PolicyGet(t.Context(), &pb.PolicyGetRequest{})
		if p := got.GetPolicy(); err != nil || p.Version != first.Version || len(p.Rules) != 1 || len(p.Groups) != 0 {
			t.Errorf("policy %v, %v", p, err)
		}
		if again, err := apply(first.Version); err != nil || !again.Unchanged || again.Version != first.Version {
			t.Errorf("the same again: %v, %v", again, err)
		}
		if _, err := apply(0); client.ReasonOf(err) != lease.StaleRequest {
			t.Errorf("with an old version: %v", err)
		}
	})
}

func TestANameThatNoRuleCanHoldLeavesTheOthersMirrored(t *testing.T) {
	bubble(t, 5, func(t *testing.T, s *site) {
		s.start(reading("total e:1 2\nbob ws1 e:1 1\ntotal a/b:c#d 3\nann ws2 a/b:c#d 1"))
		s.want("ann", 2, "e:1 is not mirrored")
	})
}
