package doctor

import (
	"strings"
	"testing"
	"time"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestDoctorNamesTheVariantOfAPoolThatIsFullOrExpiresSoon(t *testing.T) {
	d := &Doctor{Now: func() time.Time { return time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC) }}
	p := &pb.PoolStatus{Feature: "cad", Version: "1.0", Total: 2, InUse: 2, Terms: &pb.PoolTerms{Variant: "pro"},
		Ends: []*pb.PoolEnd{{Seats: 2, At: "2026-03-03T00:00:00Z"}}}
	d.checkPool(p)
	d.checkExpiry(p)
	if len(d.Findings.List) != 2 {
		t.Fatalf("got the findings %v, want two", d.Findings.List)
	}
	for _, f := range d.Findings.List {
		if !strings.Contains(f.What, `cad 1.0 (variant "pro")`) || f.Node != "cad 1.0" {
			t.Errorf("got %q about %q, want the variant only in the text", f.What, f.Node)
		}
	}
}
