package manage

import (
	"testing"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/lease"
)

func TestLogBelongsToAServerOfUnknownVendorsOnlyIfANameAgrees(t *testing.T) {
	var pools []lease.PolledPool
	for _, source := range []lease.ExternalSource{{Mirror: "solver"}, {Mirror: "dyna"}, {Mirror: "old", Server: "27000@lic1"}} {
		p := lease.PolledPool{ExternalSource: source}
		p.Vendor = lease.UnknownVendor
		pools = append(pools, p)
	}
	for log, mirror := range map[history.Source]string{
		{}:                         "",
		{Host: "plain"}:            "",
		{Server: "27000@plain"}:    "",
		{Host: "lic1.example.com"}: "old",
		{Server: "27000@lic1"}:     "old",
		{Server: "solver"}:         "solver",
		{Mirror: "dyna"}:           "dyna",
	} {
		log.Vendor = "cadd"
		if got, err := findServer(log, pools); err != nil || got.Mirror != mirror {
			t.Errorf("%+v: got %+v, %v; want the mirror %q", log, got, err, mirror)
		}
	}
}
