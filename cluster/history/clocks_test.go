package history_test

import (
	"testing"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
)

// After all clocks jump three years ahead, recent usage records look older than the retention period. The node must keep them.
func TestUsageRecordsAreKeptWhenAllClocksJumpAhead(t *testing.T) {
	site := simulated.NewSite("c", monday)
	n := open(t, site, history.Config{})
	installLicense(site)
	recordLeases(site, 5)
	site.Outage(3 * 365 * day)
	n.maintain()
	if got := n.contents().leases; got != 5 {
		t.Errorf("%d of 5 records are left", got)
	}
}
