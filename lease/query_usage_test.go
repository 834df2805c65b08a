package lease_test

import (
	"maps"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/usage"
)

// record is cad used by ann for minutes from and to after launch.
func record(user string, from, to int, count int, charge uint32) lease.UsageRecord {
	at := func(m int) (lease.Time, lease.Calendar) {
		return lease.Time(time.Duration(m) * time.Minute), launch + lease.Calendar(m)*60_000
	}
	r := lease.UsageRecord{Tenant: "default", Feature: "cad", Count: count, Principal: lease.Principal{User: user}, Charge: charge}
	r.Start, r.StartDate = at(from)
	r.End, r.EndDate = at(to)
	return r
}

// What is held now counts too, up to now.
func TestUsageCountsWhatIsStillHeld(t *testing.T) {
	w := newWorld(t, shared("cad", 6, 3))
	w.must(as(checkout(1, "cad", 1), "ann", "ws"))
	w.must(as(checkout(2, "cad", 2), "ann", "ws")) // shares ann's seat and takes another
	w.must(as(checkout(3, "cad", 1), "bob", "ws"))
	w.wait(2 * time.Minute)
	live := w.LiveUsage("")
	got := usage.SumBy(live, usage.ByFeature, 0, 0)
	want := usage.Sum{Tenant: "default", Feature: "cad", Checkouts: 3, Peak: 3, SeatMillis: (1 + 2 + 1) * 120_000, ChargedMillis: 3 * 120_000}
	if len(got) != 1 || got[0] != want {
		t.Errorf("%+v\nwant %+v", got, want)
	}
	if p := usage.Concurrency(live, launch, launch+120_000, time.Minute); len(p) != 2 || p[0].Peak != 3 || p[1].Mean != 3 {
		t.Errorf("concurrency %+v", p)
	}
}

// TestUsageRecordsAddUpToSeatTime: over random programs the records of a feature come to
// what its pool counted, each lease has one record, and no peak passes the count.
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
				w.do(as(checkout(n, "cad", 1+rng.IntN(2)), users[int(n)%3], "h"))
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
		sums := usage.SumBy(records, usage.ByFeature, 0, 0)
		if len(sums) == 1 && sums[0].SeatMillis != want || len(sums) == 0 && want != 0 {
			t.Fatalf("seed %d: records come to %+v, the pool counted %d", seed, sums, want)
		}
		all := usage.SumBy(append(records, live...), usage.ByFeature, 0, 0)
		if len(all) == 1 && all[0].Peak > total {
			t.Fatalf("seed %d: peak %d of %d seats", seed, all[0].Peak, total)
		}
		byUser := uint64(0)
		for _, s := range usage.SumBy(records, usage.ByUser, 0, 0) {
			byUser += s.SeatMillis
		}
		if byUser != want {
			t.Fatalf("seed %d: by user %d, in all %d", seed, byUser, want)
		}
	}
}

// Usage by group follows the policy in place: who is in several groups counts in each.
func TestUsageIsSummedByTheGroupsOfThePolicy(t *testing.T) {
	w := ruled(t, lease.Policy{Groups: []lease.PolicyGroup{
		designers, {Name: "leads", Members: []string{"ann"}}, {Name: "lab", Hosts: true, Members: []string{"10.0.0.0/8"}},
	}}, feature("cad", 3))
	records := []lease.UsageRecord{record("ann", 0, 10, 1, 1), record("con-7", 5, 10, 2, 2), record("zoe", 0, 10, 4, 3)}
	records[2].Principal.IP = "10.1.2.3"
	minutes := func(list []usage.Sum) map[string]uint64 {
		out := map[string]uint64{}
		for _, s := range list {
			out[s.Key] = s.SeatMillis / 60_000
		}
		return out
	}
	byGroup := minutes(usage.SumByGroup(records, w.UsageGroups(false), 0, 0))
	if want := map[string]uint64{"designers": 20, "leads": 10, "": 40}; !maps.Equal(byGroup, want) {
		t.Errorf("by group: %v, want %v", byGroup, want)
	}
	byHosts := minutes(usage.SumByGroup(records, w.UsageGroups(true), 0, 0))
	if want := map[string]uint64{"lab": 40, "": 20}; !maps.Equal(byHosts, want) {
		t.Errorf("by host group: %v, want %v", byHosts, want)
	}
}
