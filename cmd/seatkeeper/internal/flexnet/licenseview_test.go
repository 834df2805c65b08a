package flexnet

import (
	"bytes"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/view"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// A license ends with a day of the place that it names, for who reads it anywhere.
func TestTheLastDayIsThatOfTheLicensesOwnPlace(t *testing.T) {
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
			t.Errorf("%q in %q is not %s twice: %v\n%s", c.instant, c.tz, c.day, err, out.String())
		}
		s := systemOf(&lmState{status: &pb.StatusResponse{Nodes: []*pb.NodeStatus{{Id: "n"}}, Pools: []*pb.PoolStatus{{Expiry: c.instant, Tz: c.tz}}}})
		if got := s.Vendors[0].Features[0].Pools[0].Expiry; got != c.lm {
			t.Errorf("lmstat says %s, want %s", got, c.lm)
		}
	}
}
