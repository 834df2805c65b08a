package reports

import (
	"bytes"
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/backupfile"
	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// useAtOnce gives each client a seat of "cad" for the same hour, and then lets it ask for a feature that has no license.
func (s *site) useAtOnce(clients ...lease.Principal) {
	var held []lease.Checkout
	for _, who := range clients {
		held = append(held, s.Checkout("cad", 1, who))
		s.Apply(held[len(held)-1])
		s.Apply(s.Checkout("none", 1, who))
	}
	s.Pass(time.Hour)
	for _, c := range held {
		s.Apply(simulated.CheckIn(c))
	}
}

// logins returns a client on a host of its own for each login.
func logins(users ...string) (list []lease.Principal) {
	for i, user := range users {
		list = append(list, lease.Principal{User: user, Host: fmt.Sprint("desk", i)})
	}
	return list
}

// beforeAndAfterSummaries runs a check on the records of today, and again on the stored summaries.
func (s *site) beforeAndAfterSummaries(check func()) {
	check()
	s.Pass(72 * time.Hour)
	s.maintain()
	check()
}

func (s *site) checkoutsAndPeaks(r *pb.UsageSumsRequest) (rows []string) {
	for _, x := range must(s.api.UsageSums(s.t.Context(), r)).Sums {
		if x.Feature == "cad" {
			rows = append(rows, fmt.Sprintf("%s:%d:%d", x.Key, x.Checkouts, x.Peak))
		}
	}
	return rows
}

// recordedUsers returns the users of the usage records and of the denials that a filter selects.
func (s *site) recordedUsers(ctx context.Context, user string) (used, denied []string) {
	for _, r := range must(s.api.Usage(ctx, &pb.UsageRequest{User: user})).Records {
		used = append(used, r.User)
	}
	for _, d := range must(s.api.Denials(ctx, &pb.DenialsRequest{User: user})).Denials {
		denied = append(denied, d.User)
	}
	slices.Sort(used)
	slices.Sort(denied)
	return used, denied
}

func TestReportsHaveOneRowForEachUserHostAndProject(t *testing.T) {
	s := newSite(t, 10)
	s.useAtOnce( // the first and the third share a seat, and the second may be on another machine
		lease.Principal{User: "Ann", Host: "LAB1", Project: "Wing"},
		lease.Principal{User: "ann", Host: "lab1.corp.example.com", Project: "WING"},
		lease.Principal{User: "ann@corp.example.com", Host: "lab1", Project: "Wing"},
		lease.Principal{User: "Bob.Lee", Host: "10.0.0.1", Project: "v1.1"},
		lease.Principal{User: "Bob.Ray", Host: "10.0.0.2", Project: "v1.2"})

	s.beforeAndAfterSummaries(func() {
		s.want("[Bob.Lee:1:1 Bob.Ray:1:1 ann:3:2]", s.checkoutsAndPeaks(&pb.UsageSumsRequest{By: "user"}))
		s.want("[10.0.0.1:1:1 10.0.0.2:1:1 lab1:3:2]", s.checkoutsAndPeaks(&pb.UsageSumsRequest{By: "host"}))
		s.want("[Wing:3:2 v1.1:1:1 v1.2:1:1]", s.checkoutsAndPeaks(&pb.UsageSumsRequest{By: "project"}))
		s.want("[ann:3:2]", s.checkoutsAndPeaks(&pb.UsageSumsRequest{By: "user", User: "ANN", Host: "Lab1", Project: "wing"}))

		totals := must(s.api.Denials(t.Context(), &pb.DenialsRequest{Totals: true})).Totals
		s.want("3 ann 3", totals.Users, totals.ByUser[0].Key, totals.ByUser[0].Denials)
		rows, _ := s.renewal(&pb.RenewalRequest{})
		s.want("3", rows["acme/cad/1"].Users)
		rows, _ = s.renewal(&pb.RenewalRequest{ExcludeUsers: []string{"ANN"}})
		s.want("2 2", rows["acme/cad/1"].Users, rows["acme/cad/1"].Peak)
	})
}

func TestSpellingsHaveAJointPeakOnlyIfTheyShareARow(t *testing.T) {
	s := newSite(t, 10)
	s.useAtOnce(logins("ann", "ann", "ann@a.example")...)
	s.Pass(24 * time.Hour)
	s.useAtOnce(logins("ann@b.example")...)

	s.beforeAndAfterSummaries(func() {
		s.want("[ann:3:3]", s.checkoutsAndPeaks(&pb.UsageSumsRequest{By: "user", To: stamp(sunday.AddDate(0, 0, 1))}))
		s.want("[ann:2:2 ann@a.example:1:1 ann@b.example:1:1]", s.checkoutsAndPeaks(&pb.UsageSumsRequest{By: "user"}))
	})
}

func TestShortNameKeepsItsRowIfThePeriodHasTwoDomains(t *testing.T) {
	s := newSite(t, 10)
	s.useAtOnce(logins("ann@a.example")...)
	s.useAtOnce(logins("ann")...)
	s.Pass(24 * time.Hour)
	s.useAtOnce(logins("Ann@b.example")...)

	s.beforeAndAfterSummaries(func() {
		s.want("[ann:2:1]", s.checkoutsAndPeaks(&pb.UsageSumsRequest{By: "user", To: stamp(sunday.AddDate(0, 0, 1))}))
		s.want("[Ann@b.example:1:1 ann:1:1 ann@a.example:1:1]", s.checkoutsAndPeaks(&pb.UsageSumsRequest{By: "user"}))

		used, denied := s.recordedUsers(t.Context(), "ann")
		s.want("[Ann@b.example ann ann@a.example] [Ann@b.example ann ann@a.example]", used, denied)
		used, denied = s.recordedUsers(t.Context(), "ann@B.example")
		s.want("[Ann@b.example ann] [Ann@b.example ann]", used, denied)
	})
}

func TestCostsOfOnePersonHaveOneNameInAllMonths(t *testing.T) {
	s := newSite(t, 10)
	s.price("cad", 1200_00)
	s.useAtOnce(lease.Principal{User: "ann@corp", Project: "WING"}, lease.Principal{User: "ANN@corp", Project: "Wing"})
	s.Pass(5 * 24 * time.Hour)
	s.useAtOnce(lease.Principal{User: "ann", Project: "wing"})

	for by, want := range map[string]string{"user": "[ann ann]", "project": "[wing wing]"} {
		var payers []string
		for _, c := range must(s.api.Renewal(t.Context(), &pb.RenewalRequest{CostBy: by})).Costs {
			payers = append(payers, c.Key)
		}
		s.want(want, payers)
	}
}

func TestCopyForSQLHasOneNameForEachUser(t *testing.T) {
	s := newSite(t, 10)
	s.useAtOnce(logins("Ann", "ann", "ann@corp", "kim@a", "kim@b")...)
	s.Pass(24 * time.Hour)
	s.useAtOnce(logins("ANN@corp")...)

	path := filepath.Join(t.TempDir(), "copy.db")
	db := must(history.NewCopy(path))
	source, file := must(backupfile.OfHistory(t.Context(), s.store, 0)), &bytes.Buffer{}
	s.want("<nil> <nil>", source.Write(t.Context(), file), source.HistoryError())
	s.want("<nil>", must(backupfile.Open(file)).Finish(db.Add))
	must(db.Finish(t.Context(), 0))
	s.want("<nil>", db.Close())

	copied := must(sql.Open("sqlite", path))
	defer copied.Close()
	for _, query := range []string{
		"SELECT user AS name, count(*) AS n FROM ended_leases GROUP BY 1",
		"SELECT user AS name, count(*) AS n FROM denied_attempts GROUP BY 1",
		"SELECT name, sum(checkouts) AS n FROM daily_usage WHERE grouped_by = 'user' GROUP BY 1",
	} {
		var rows string
		err := copied.QueryRow("SELECT group_concat(name || ':' || n ORDER BY name) FROM (" + query + ")").Scan(&rows)
		s.want("ann:4,kim@a:1,kim@b:1 <nil>", rows, err)
	}
}

func TestLeaseTotalsCountAllSpellingsAsOneUser(t *testing.T) {
	s := newSite(t, 10)
	for _, who := range logins("Ann", "ann", `CORP\ann`, "kim@a.example", "kim@b.example") {
		s.Apply(s.Checkout("cad", 1, who))
	}

	_, page := s.leases(&pb.LeasesRequest{Totals: true}, 10)
	s.want("5 3", page.Totals.Leases, page.Totals.Users)
}

func TestClientReadsItsOwnRecordsInAnyCaseAndNoNamesakes(t *testing.T) {
	s := newSite(t, 10)
	s.useAtOnce(logins("kim", "KIM", "kim@a.example", "Kim@A.example", "kim@b.example", `B\kim`, "\u212aim")...)

	for user, own := range map[string]string{"Kim": "[KIM kim]", "kim@a.example": "[Kim@A.example kim@a.example]"} {
		ctx := context.WithValue(t.Context(), auth.CallerKey{}, auth.Caller{Token: &access.Token{Role: access.Client, User: user}})
		used, denied := s.recordedUsers(ctx, user)
		s.want(own+" "+own, used, denied)
		s.want("2", must(s.api.Denials(ctx, &pb.DenialsRequest{User: user, Totals: true})).Totals.Denials)
	}
}

// figuresOfRandomUse runs a workload whose clients pass through respell, and returns the figures of its reports without the names.
func figuresOfRandomUse(t *testing.T, seed uint64, respell func(who *lease.Principal, person int)) (figures []string) {
	s, random := newEmptySite(t), rand.New(rand.NewPCG(seed, 0))
	s.license("unshared", "acme", "sim", "1", 3)
	var held []lease.Checkout
	for range 150 {
		person := random.IntN(4)
		who := lease.Principal{User: fmt.Sprint("user", person), Host: fmt.Sprint("host", random.IntN(2)), Project: fmt.Sprint("wing", random.IntN(2))}
		respell(&who, person)
		if c := s.Checkout("sim", 1, who); s.Apply(c).Refusal == nil {
			held = append(held, c)
		}
		s.Pass([]time.Duration{time.Second, time.Minute, time.Hour}[random.IntN(3)])
		if len(held) > 0 && random.IntN(2) == 0 {
			s.Apply(simulated.CheckIn(held[0]))
			held = held[1:]
		}
	}

	add := func(values ...any) { figures = append(figures, fmt.Sprintln(values...)) }
	s.beforeAndAfterSummaries(func() {
		for _, by := range []string{"user", "host", "project"} {
			for _, x := range must(s.api.UsageSums(t.Context(), &pb.UsageSumsRequest{By: by})).Sums {
				add(by, x.Checkouts, x.Peak, x.SeatSeconds, x.Denials, x.DeniedAttempts)
			}
		}
		totals := must(s.api.Denials(t.Context(), &pb.DenialsRequest{Totals: true})).Totals
		if totals.Retries == 0 || totals.TrueDenials == 0 {
			t.Fatalf("seed %d: the workload tests too little: %v", seed, totals)
		}
		add("denials", totals.Users, len(totals.ByUser), totals.Denials, totals.TrueDenials, totals.Retries)
		rows, _ := s.renewal(&pb.RenewalRequest{})
		add("renewal", rows["acme/sim/1"].Users, rows["acme/sim/1"].Peak, rows["acme/sim/1"].GetRecommended())
	})
	slices.Sort(figures)
	return figures
}

func TestSpellingChangesNoFigureOfAReport(t *testing.T) {
	for seed := range uint64(3) {
		random := rand.New(rand.NewPCG(seed, 1))
		anyCase := func(name string) string {
			return strings.Map(func(r rune) rune {
				if 'a' <= r && r <= 'z' && random.IntN(2) == 0 {
					return r - 'a' + 'A'
				}
				return r
			}, name)
		}
		same := func(change string, plain, changed func(*lease.Principal, int)) {
			if want, got := figuresOfRandomUse(t, seed, plain), figuresOfRandomUse(t, seed, changed); !slices.Equal(got, want) {
				t.Errorf("seed %d, %s:\n got %q\nwant %q", seed, change, got, want)
			}
		}
		unchanged := func(*lease.Principal, int) {}

		same("letter case", unchanged, func(who *lease.Principal, _ int) {
			who.User, who.Host, who.Project = anyCase(who.User), anyCase(who.Host), anyCase(who.Project)
		})
		same("one domain", unchanged, func(who *lease.Principal, _ int) {
			if random.IntN(2) == 0 {
				who.User += "@corp.example.com"
			}
		})
		same("namesakes", unchanged, func(who *lease.Principal, person int) { who.User = anyCase(fmt.Sprint("ann@site", person)) })
	}
}
