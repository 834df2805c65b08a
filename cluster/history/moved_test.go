package history_test

import (
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

func TestUsageOfALeaseThatMovesIsSplitAtTheMove(t *testing.T) {
	site := simulated.NewSite("c", monday.Add(22*time.Hour))
	first := open(t, site, history.Config{})
	installLicense(site)
	checkout := site.Checkout("cad", 1, lease.Principal{User: "ann"})
	site.Apply(checkout)
	site.Pass(3 * time.Hour)
	site.Install(lease.License{ID: "l", Vendor: "acme", Tenant: lease.DefaultTenant, Entitlements: []lease.Entitlement{
		{Feature: "cad", Version: "2", Serial: "4", Count: 10},
	}})
	site.ApplyAfter(2*time.Hour, simulated.CheckIn(checkout))
	site.Pass(2 * day)
	first.maintain()
	peer := open(t, site, history.Config{})
	peer.fetch(first)
	for _, n := range []*node{first, peer} {
		n.wantTotals(hv1.Part_PART_VERSION, "cad 1 1 1 3, cad 2 0 1 2")
		n.wantTotals(hv1.Part_PART_USER, "cad ann 1 1 5")
		n.wantRequests("1 cad for 5")
	}
}
