package lease_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// After a random sequence of commands, the seat time in the usage records must equal the seat time that the pool counted.
// Each lease that has ended must have exactly one record.
func TestUsageRecordsAddUpToSeatTime(t *testing.T) {
	for seed := range uint64(60) {
		rng := rand.New(rand.NewPCG(seed, 7))
		const total = 6
		w := newWorld(t, shared("cad", total, 3))
		var records []lease.UsageRecord
		ended := map[lease.ID]bool{}
		note := func() {
			for _, e := range w.TakeEvents() {
				if e.Kind == lease.Ended {
					records = append(records, e.Usage())
					if ended[e.Lease.ID] || e.Usage().Reason == 0 {
						t.Fatalf("seed %d: lease %d ended twice, or for no reason: %+v", seed, e.Lease.ID, e)
					}
					ended[e.Lease.ID] = true
				}
			}
		}
		users := []string{"ann", "bob", "kim"}
		for range 120 {
			n := byte(1 + rng.IntN(12))
			switch rng.IntN(5) {
			case 0, 1:
				w.do(asUser(checkout(n, "cad", 1+rng.IntN(2)), users[int(n)%3], "h"))
			case 2:
				w.do(lease.CheckIn{Session: session(n)})
			case 3:
				w.do(lease.Renew{Session: session(n)})
			default:
				w.wait(time.Duration(rng.IntN(200)) * time.Second)
				w.expireDue()
			}
			note()
		}
		var want, grants, releases uint64
		w.Freeze().Pools(func(_ uint32, p *lease.PoolRecord) bool {
			want, grants, releases = want+p.SeatMillis, grants+p.Grants, releases+p.Releases
			return true
		})
		live := w.LiveUsage("")
		if releases != uint64(len(records)) || grants != releases+uint64(len(live)) {
			t.Fatalf("seed %d: %d grants, %d releases, %d records, %d live", seed, grants, releases, len(records), len(live))
		}
		var got uint64
		for i := range records {
			got += records[i].SeatMillis()
		}
		if got != want {
			t.Fatalf("seed %d: records add up to %d, the pool counted %d", seed, got, want)
		}
	}
}

func TestGroupingFindsAllPolicyGroupsThatAUserOrHostBelongsTo(t *testing.T) {
	g := lease.NewGrouping(&lease.Policy{Groups: []lease.PolicyGroup{
		designers, {Name: "leads", Members: []string{"ann"}}, {Name: "lab", Hosts: true, Members: []string{"10.0.0.0/8"}},
	}}, lease.CurrentNameRules)
	for who, want := range map[lease.Principal]string{
		{User: "ann"}: "[designers leads] []", {User: "con-7"}: "[designers] []", {User: "zoe", IP: "10.1.2.3"}: "[] [lab]",
	} {
		if got := fmt.Sprint(g.Of(who)); got != want {
			t.Errorf("%+v is in %s, want %s", who, got, want)
		}
	}
}
