package reports

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func purchase(name string, seats, price int64, features ...string) lease.ProductChange {
	return lease.ProductChange{Vendor: "acme", Name: name, Features: features, Seats: &seats, Cents: new(100 * price)}
}

// buyAll enters products, and returns February's rows by name.
func (s *site) buyAll(products ...lease.ProductChange) map[string]*pb.RenewalPool {
	s.t.Helper()
	if refusal := s.Apply(lease.SetProducts{Tenant: lease.DefaultTenant, Changes: products}).Refusal; refusal != nil {
		s.t.Fatal(refusal)
	}
	rows := map[string]*pb.RenewalPool{}
	_, answer := s.renewal(inFebruary(&pb.RenewalRequest{}))
	for _, row := range answer.Pools {
		rows[row.Feature] = row
	}
	return rows
}

func TestLowerTierGetsTheSeatsThatHigherTiersDoNotCover(t *testing.T) {
	s := newEmptySite(t)
	l := s.unmirrored("acme", "27000@lic")
	l.everyDay("cad", 12, 9*hour)
	l.everyDay("cadpro", 3, 9*hour)
	s.importFebruary(l)
	// With 8 seats of the lower tier, an idle seat of the higher one serves the ninth user.
	for _, seats := range []int64{15, 8} {
		rows := s.buyAll(purchase("Standard", seats, 1200, "cad"), purchase("Professional", 5, 2400, "cad", "cadpro"))
		standard, professional := rows["Standard"], rows["Professional"]
		s.want(fmt.Sprint("9 9 ", (seats-9)*1200, " []"), standard.Peak, standard.GetRecommended(), standard.GetAnnualSaving(), standard.Warnings)
		s.want("3 3 3 4800 []", professional.Peak, professional.Users, professional.GetRecommended(), professional.GetAnnualSaving(), professional.Warnings)
		s.want("Standard Professional", rows["cad"].PaidBy, rows["cadpro"].PaidBy)
	}
	p := s.plan(&pb.PlanRequest{Feature: "cad"})
	s.want("13 12", p.Licensed, p.Recommended)
	costs := roundedCosts(s) // only the users of its own feature pay for the higher tier
	s.want(`[2026-02 "user0" 400; 2026-02 "user1" 400; 2026-02 "user2" 400;]`, costs[:3])

	rows := s.buyAll(purchase("Premium", 2, 3600, "cad", "cadpro", "unknown"))
	wantWarning(t, rows["Premium"].Warnings, "sets it apart")
	wantWarning(t, s.buyAll(purchase("Standard", 2, 1200, "cad"))["Standard"].Warnings, "above the 2 licensed seats")
}

func TestUnusedProductIsASavingIfTheLogListsItsFeature(t *testing.T) {
	s := newEmptySite(t)
	l := s.unmirrored("acme", "27000@lic")
	l.Tenant = lease.DefaultTenant
	batch := history.LogBatch{Source: l.Source, To: february, Features: []string{"plastics", "other"}}
	for batch.To < march {
		batch.From, batch.To = batch.To, batch.To+history.Day
		batch.ID = must(s.store.AppendLog(t.Context(), batch))
	}
	rows := s.buyAll(purchase("Plastics", 2, 3000, "plastics"), purchase("Misspelled", 2, 3000, "polymers"))
	row := rows["Plastics"]
	s.want("27000@lic 0 6000 [] 3", row.Server, row.GetRecommended(), row.GetAnnualSaving(), row.Warnings, len(rows))
	wantWarning(t, rows["Misspelled"].Warnings, "Check their spelling")
	row = s.buyAll(purchase("Suite", 2, 3000, "other", "elsewhere"))["Suite"]
	s.want("true", row.AnnualSaving == nil)
	wantWarning(t, row.Warnings, `"elsewhere", so that feature may be in use`)
}

// Each tier adds a feature to the one below it. A task needs the features of its tier, so a tier's true need is what its added
// feature needs beyond the seats of the higher tiers.
func TestRecommendedSeatsOfTiersMatchTheTrueNeedOfSimulatedUsers(t *testing.T) {
	for seed := *firstSite; seed < *firstSite+uint64(max(*siteCount/3, 1)); seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			rnd := rand.New(rand.NewPCG(seed, 1))
			s := newEmptySite(t)
			l := s.unmirrored("acme", "27000@lic")
			features := []string{"cad", "cadpro", "cadpremium"}[:2+rnd.IntN(2)]
			people := demandKind{adjust: func(*task, *rand.Rand) {}}
			tasks := slices.DeleteFunc(people.generate(rnd, february, 28), func(x task) bool { return x.due+x.length >= march })
			var needs []int
			var products []lease.ProductChange
			for i, feature := range features {
				needs = append(needs, trueNeed(tasks))
				products = append(products, purchase(fmt.Sprint("Tier ", i), 100, int64(1000*(i+1)), features[:i+1]...))
				for _, x := range tasks {
					l.use(feature, x.user, x.due, x.length)
				}
				tasks = slices.DeleteFunc(tasks, func(task) bool { return rnd.IntN(5) < 3 })
			}
			s.importFebruary(l)
			rows := s.buyAll(products...)
			covered := 0
			for i, p := range slices.Backward(products) {
				need := max(needs[i]-covered, 0)
				covered += need
				row := rows[p.Name]
				if got := int(row.GetRecommended()); row.Recommended == nil || max(got-need, need-got) > max(1, need/10) {
					t.Errorf("%s: %d seats are recommended, and %d are needed", p.Name, got, need)
				}
			}
		})
	}
}
