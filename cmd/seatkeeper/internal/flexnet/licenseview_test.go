package flexnet

import (
	"bytes"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/view"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// The last valid day of a license is shown in the license's own time zone, regardless of where the reader is.
func TestExpiryDateIsShownInTheTimeZoneOfTheLicense(t *testing.T) {
	for _, c := range []struct{ instant, tz, day, lm string }{
		{"2027-01-01T08:00:00Z", "-08:00", "2026-12-31", "31-dec-2026"},
		{"2026-12-31T18:30:00Z", "+05:30", "2026-12-31", "31-dec-2026"},
		{"2027-01-01T00:00:00Z", "", "2026-12-31", "31-dec-2026"},
		{"", "", "never", lmNever},
	} {
		var out bytes.Buffer
		table := cli.NewTable(&out)
		view.DrawPools(table, []*pb.PoolStatus{{Feature: "cad", Expiry: c.instant, InGrace: 1, GraceEnd: c.instant, Tz: c.tz}})
		if err := table.Flush(); err != nil || strings.Count(out.String(), c.day) != 2 {
			t.Errorf("expiry %q in zone %q is not shown twice as %s: %v\n%s", c.instant, c.tz, c.day, err, out.String())
		}
		s := systemOf(&lmState{status: &pb.StatusResponse{Nodes: []*pb.NodeStatus{{Id: "n"}}, Pools: []*pb.PoolStatus{{Expiry: c.instant, Tz: c.tz}}}})
		if got := s.Vendors[0].Features[0].Pools[0].Expiry; got != c.lm {
			t.Errorf("lmstat says %s, want %s", got, c.lm)
		}
	}
}
