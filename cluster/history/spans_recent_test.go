package history_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/plan"
)

// The stored summaries read all records from the database. Rules without reservations make a report compute the same needs again.
func TestNeedsFromRecordsInMemoryEqualThoseOfTheStoredSummaries(t *testing.T) {
	site := simulated.NewSite("c1", monday)
	n := open(t, site, history.Config{})
	installLicense(site)
	var people []lease.Principal
	for i := range 30 {
		people = append(people, lease.Principal{User: fmt.Sprint("u", i), Host: fmt.Sprint("ws", i)})
	}
	run := func(days time.Duration, features ...string) {
		var workloads []simulated.Workload
		for _, f := range features {
			workloads = append(workloads, simulated.Workload{Feature: f, Clients: people, Length: 2 * time.Hour, Retries: 2,
				Rate: func(time.Time) float64 { return 6 }})
		}
		if err := site.Run(t.Context(), monday.Add(days*day), uint64(days), workloads); err != nil {
			t.Fatal(err)
		}
	}
	run(2, "cad", "cfd")
	run(4, "cad")
	run(5, "cad", "cfd") // the day before is in memory, but without cfd
	site.Pass(12 * time.Hour)
	recordLeases(site, 30_100) // too many to keep
	run(7, "cad", "cfd")
	site.Pass(2 * day)
	n.maintain()

	pools := func(ruled ...string) map[string]*hv1.PoolUse {
		found := map[string]*hv1.PoolUse{}
		rules := &plan.Rules{Policy: lease.Policy{Tenant: fmt.Sprint(ruled)}} // each call has needs of its own in the node's cache
		q := history.Query{Pools: true, Rules: func(p *hv1.Pool) *plan.Rules {
			if slices.Contains(ruled, p.Feature) {
				return rules
			}
			return nil
		}}
		kept := false
		err := n.Read(t.Context(), func(r *history.Reader) error {
			_, err := r.Summarize(q, func(p *history.Piece) error {
				kept = kept || p.Kept
				for _, u := range p.Pools {
					found[p.From().Time().Format(time.DateOnly)+" "+u.Pool.Feature] = u
				}
				return nil
			})
			return err
		})
		if err != nil || kept != (ruled != nil) {
			t.Fatalf("rules for %v: computed needs: %t, error: %v", ruled, kept, err)
		}
		return found
	}
	stored := pools()
	for _, ruled := range [][]string{{"cad", "cfd", "units"}, {"units"}} {
		computed := pools(ruled...)
		for key, want := range stored {
			if !proto.Equal(computed[key], want) {
				t.Errorf("rules for %v, %s:\n got %v\nwant %v", ruled, key, computed[key], want)
			}
		}
	}
}
