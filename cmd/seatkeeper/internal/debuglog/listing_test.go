package debuglog

import (
	"slices"
	"testing"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/lease"
)

func TestEveryNodeLearnsTheFeaturesThatADaemonListsAtItsStart(t *testing.T) {
	s := newSite(t, march)
	s.importLogs(Options{}, "19:00:00 (acme) Server started on lic1 for:\tcad\t\t\n19:00:00 (acme) mesh\t\tview\t\n"+
		"19:00:00 (other) sim\n19:00:00 (acme) post\n19:00:00 (acme) EXTERNAL FILTERS are OFF\n19:00:00 (acme) Lost\n"+mondayLog)
	follower := s.newStore(history.Retention{})
	s.fetch(follower)
	for _, store := range []*history.Store{s.store.Load(), follower} {
		s.check(store.Read(t.Context(), func(r *history.Reader) error {
			listed := slices.DeleteFunc([]string{"cad", "mesh", "view", "sim", "post", "OFF", "Lost"}, func(feature string) bool {
				return len(r.ListedPools(lease.DefaultTenant, "acme", feature, 0, r.Now())) == 0
			})
			s.want("[cad mesh view post]", listed)
			return nil
		}))
	}
}
