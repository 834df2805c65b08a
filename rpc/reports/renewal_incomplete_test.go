package reports

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const loggedDays = 75

func loggedDay(n int) lease.Date { return march - lease.Date(loggedDays-n)*history.Day }

func inLoggedDays(r *pb.RenewalRequest) *pb.RenewalRequest {
	r.From, r.To = stamp(loggedDay(0).Time()), stamp(march.Time())
	return r
}

// useOutside lets two users hold a seat on every day, except on those from one day up to another.
func (l *debugLog) useOutside(feature string, from, to int) {
	for n := range loggedDays {
		for user := 0; user < 2 && (n < from || n >= to); user++ {
			l.use(feature, fmt.Sprint("user", user), loggedDay(n)+9*hour, 4*hour)
		}
	}
}

func (l *debugLog) denyOn(feature string, seats int, days ...int) {
	for _, n := range days {
		l.deny(feature, "late", loggedDay(n)+11*hour)
		l.records[len(l.records)-1].Count = seats
	}
}

func (s *site) importLoggedDays(l *debugLog) {
	s.importRecords(l.Source, l.records, loggedDay(0), march, "mesh", "post")
}

func TestDenialsWithoutASeatInUseShowThatALogIsIncomplete(t *testing.T) {
	for name, mirrored := range map[string]bool{"mirrored seats": true, "unknown seats": false} {
		t.Run(name, func(t *testing.T) {
			s := newEmptySite(t)
			for _, server := range []string{"27000@nolog", "27000@idle"} {
				l := s.unmirrored("acme", server)
				if mirrored {
					l = s.mirror("acme", server, map[string]int{"mesh": 20, "post": 20})
				}
				l.useOutside("mesh", 2, 73)
				l.useOutside("post", 2, 73)
				if server == "27000@nolog" {
					l.denyOn("mesh", 1, 5, 25, 45, 65)
				}
				s.importLoggedDays(l)
			}
			s.eachSource(func() {
				for _, feature := range []string{"mesh", "post"} {
					row := s.row(inLoggedDays(&pb.RenewalRequest{Feature: feature, Server: "nolog"}))
					s.want("true 4", row.Recommended == nil, row.ObservedDays)
					wantWarning(t, row.Warnings, "from 2025-12-18 to 2026-02-26")
					s.want(row.NoRecommendation, s.plan(&pb.PlanRequest{Feature: feature, Server: "nolog", To: stamp(march.Time())}).NoRecommendation)

					row = s.row(inLoggedDays(&pb.RenewalRequest{Feature: feature, Server: "idle"}))
					s.want("2 75 []", row.GetRecommended(), row.ObservedDays, row.Warnings)
				}
			})
		})
	}
}

func TestDenialWithoutASeatInUseCostsOnlyTheDaysThatItPutsInDoubt(t *testing.T) {
	tests := map[string]struct {
		seats   int
		fill    func(*site, *debugLog)
		request *pb.RenewalRequest
		// The observed days of mesh and whether it has a saving, and the same for post.
		want string
	}{
		"one denial on a quiet weekend": {seats: 20, want: "73 true 75 true", fill: func(_ *site, l *debugLog) {
			l.useOutside("mesh", 40, 42)
			l.useOutside("post", 40, 42)
			l.denyOn("mesh", 1, 41)
		}},
		"one denial in a quiet month": {seats: 20, want: "45 false 45 false", fill: func(_ *site, l *debugLog) {
			l.useOutside("mesh", 20, 50)
			l.useOutside("post", 20, 50)
			l.denyOn("mesh", 1, 30)
		}},
		"repeated denials in a month without checkouts": {seats: 20, want: "45 false 45 false", fill: func(_ *site, l *debugLog) {
			l.useOutside("mesh", 20, 50)
			l.useOutside("post", 20, 50)
			l.denyOn("mesh", 1, 25, 30, 35)
		}},
		"a seat whose check-in the log hides": {seats: 20, want: "45 false 45 false", fill: func(_ *site, l *debugLog) {
			l.useOutside("mesh", 20, 50)
			l.useOutside("post", 20, 50)
			l.use("mesh", "last", loggedDay(19)+20*hour, 31*history.Day)
			l.denyOn("mesh", 1, 25, 30, 35)
		}},
		"long jobs that hold all seats": {seats: 2, want: "75 true 75 true", fill: func(_ *site, l *debugLog) {
			l.useOutside("mesh", 20, 50)
			l.useOutside("post", 20, 50)
			l.use("mesh", "first", loggedDay(19)+20*hour, 30*history.Day)
			l.use("mesh", "second", loggedDay(19)+20*hour, 30*history.Day)
			l.denyOn("mesh", 1, 25, 30, 35)
		}},
		"seats that were checked out before the log begins": {seats: 20, want: "72 true 75 true", fill: func(_ *site, l *debugLog) {
			l.useOutside("mesh", 0, 60)
			l.useOutside("post", 0, 0)
			l.denyOn("mesh", 1, 0, 1, 2)
		}},
		"a request for more seats than exist": {seats: 3, want: "75 true 75 true", fill: func(_ *site, l *debugLog) {
			l.useOutside("mesh", 2, 73)
			l.useOutside("post", 2, 73)
			l.denyOn("mesh", 4, 5, 25, 45)
		}},
		"reserved seats": {seats: 2, want: "75 true 75 true", fill: func(s *site, l *debugLog) {
			s.applyRules(lease.Rule{Kind: lease.RuleReserve, Feature: "mesh", Who: lease.Subject{Type: lease.SubjectUser, Name: "user0"}, Seats: 2})
			l.useOutside("mesh", 2, 73)
			l.useOutside("post", 2, 73)
			l.denyOn("mesh", 1, 5, 25, 45)
		}},
		"a feature without seats": {seats: 0, want: "75 false 75 true", fill: func(_ *site, l *debugLog) {
			l.useOutside("post", 2, 73)
			l.denyOn("mesh", 1, 5, 25, 45)
		}},
		"an excluded user held the seats": {seats: 20, want: "75 true 75 true", request: &pb.RenewalRequest{ExcludeUsers: []string{"runaway"}},
			fill: func(_ *site, l *debugLog) {
				l.useOutside("mesh", 2, 73)
				l.useOutside("post", 2, 73)
				l.use("mesh", "runaway", loggedDay(30), 20*hour)
				l.denyOn("mesh", 1, 30)
			}},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			s := newEmptySite(t)
			l := s.mirror("acme", "27000@lic", map[string]int{"mesh": test.seats, "post": 20})
			s.price("mesh", 100_00)
			s.price("post", 100_00)
			test.fill(s, l)
			s.importLoggedDays(l)
			request := test.request
			if request == nil {
				request = &pb.RenewalRequest{}
			}
			s.eachSource(func() {
				rows := s.rowsByFeature(inLoggedDays(request))
				mesh, post := rows["mesh"], rows["post"]
				s.want(test.want, mesh.ObservedDays, mesh.AnnualSaving != nil, post.ObservedDays, post.AnnualSaving != nil)

				alone := proto.CloneOf(request)
				alone.Feature = "post"
				post = s.row(alone)
				s.want(test.want, mesh.ObservedDays, mesh.AnnualSaving != nil, post.ObservedDays, post.AnnualSaving != nil)
			})
		})
	}
}

func TestDenialIsComparedWithTheSeatsOfItsDay(t *testing.T) {
	const complete, incomplete = "75 75", "45 45" // the observed days of mesh and post
	enter := func(s *site, seats int64, from lease.Date) {
		s.apply(lease.SetProducts{Tenant: lease.DefaultTenant, From: from,
			Changes: []lease.ProductChange{{Vendor: "acme", Name: "mesh", Features: []string{"mesh"}, Seats: &seats}}})
	}
	mirror := func(seats ...int) func(*site) {
		return func(s *site) { s.mirrorMesh(seats...) }
	}
	tests := map[string]struct {
		// The seats that seem to be in use during a month without checkouts, and the peaks before and after it.
		open, before, after int
		seats               func(*site)
		want                string
	}{
		"more seats were entered later":  {2, 2, 6, func(s *site) { enter(s, 2, loggedDay(0)); enter(s, 6, loggedDay(60)) }, complete},
		"fewer seats were entered later": {2, 2, 2, func(s *site) { enter(s, 6, loggedDay(0)); enter(s, 2, loggedDay(60)) }, incomplete},
		"the entered seats start later":  {2, 2, 6, func(s *site) { enter(s, 6, loggedDay(60)) }, complete},
		"a later mirror has more seats":  {2, 2, 6, mirror(6), complete},
		"a later mirror has fewer seats": {2, 6, 2, mirror(2), complete},
		"the seats are unknown":          {2, 6, 6, func(*site) {}, complete},
		"no version is full":             {1, 2, 2, mirror(2, 18), incomplete},
		"the small version is full":      {2, 10, 10, mirror(18, 2), complete},
		"the same with entered seats":    {2, 10, 10, func(s *site) { s.mirrorMesh(18, 2); enter(s, 20, 0) }, complete},
		"half of the seats are open":     {10, 2, 2, func(s *site) { enter(s, 20, 0) }, incomplete},
		"all seats but one are open":     {19, 2, 2, func(s *site) { s.mirrorMesh(20); enter(s, 20, 0) }, incomplete},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			s := newEmptySite(t)
			l := s.mirror("acme", "27000@lic", map[string]int{"post": 20})
			test.seats(s)
			l.useOutside("mesh", 20, 50)
			l.useOutside("post", 20, 50)
			l.hold("mesh", test.before, loggedDay(10)+15*hour, hour)
			l.hold("mesh", test.open, loggedDay(19)+20*hour, 30*history.Day)
			l.hold("mesh", test.after, loggedDay(70)+15*hour, hour)
			l.denyOn("mesh", 1, 25, 30, 35)
			s.importLoggedDays(l)
			s.eachSource(func() {
				rows := s.rowsByFeature(inLoggedDays(&pb.RenewalRequest{}))
				s.want(test.want, rows["mesh"].ObservedDays, rows["post"].ObservedDays)
			})
		})
	}
}

func TestDenialIsComparedWithTheMirroredSeatsOfItsDay(t *testing.T) {
	for _, test := range []struct {
		then, now int
		blamed    bool
	}{{2, 6, false}, {6, 2, true}} {
		s := newEmptySite(t)
		s.mirrorMesh(test.then)
		start := history.DayOf(lease.DateOf(s.Now())) + history.Day
		s.Pass(20 * 24 * time.Hour)
		s.mirrorMesh(test.now)
		s.Pass(time.Hour)

		l := &debugLog{Source: history.Source{Vendor: "acme", Mirror: "lic", Server: "27000@lic"}}
		l.hold("mesh", test.then, start+hour, hour)
		l.hold("mesh", 2, start+20*hour, 15*history.Day)
		l.deny("mesh", "late", start+10*history.Day+hour)
		l.hold("mesh", 1, start+16*history.Day+hour, hour)
		s.importRecords(l.Source, l.records, start, start+17*history.Day, "mesh")
		s.eachSource(func() {
			warnings := s.row(&pb.RenewalRequest{}).Warnings
			s.want(fmt.Sprint(test.blamed), strings.Contains(fmt.Sprint(warnings), "shows no checkouts"))
		})
	}
}

// hold lets several jobs take a seat each.
func (l *debugLog) hold(feature string, jobs int, from, length lease.Date) {
	for i := range jobs {
		l.use(feature, fmt.Sprint("job", i), from, length)
	}
}

// mirrorMesh adds the seats of the versions 1, 2 and so on to the mirror of 27000@lic.
func (s *site) mirrorMesh(seats ...int) {
	claim := s.Apply(lease.ClaimMirror{Tenant: lease.DefaultTenant, Name: "lic", Process: "p", StaleAfter: time.Hour}).Claim
	update := lease.UpdateMirror{Tenant: lease.DefaultTenant, Name: "lic", Claim: claim, Complete: true}
	for i, total := range seats {
		update.Pools = append(update.Pools, lease.ExternalChange{
			ExternalKey:   lease.ExternalKey{Server: "27000@lic", Vendor: "acme", Feature: "mesh", Version: fmt.Sprint(i + 1)},
			ExternalFacts: lease.ExternalFacts{Total: total}})
	}
	s.apply(update)
	s.store.Persist()
}
