package leases

import (
	"bytes"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Revoking a borrowed lease does not free its seat. The output must say so, both for a dry run and for a real kill.
func TestKillReportsThatBorrowedSeatsStayInUse(t *testing.T) {
	for _, c := range []struct {
		lent   string
		dryRun bool
		want   string
	}{{"borrowed", true, "1 lease would be revoked\n1 borrowed: borrowed seats stay in use until the borrow period expires"}, {"quarantined", false, "1 lease revoked\n1 borrowed: borrowed seats stay in use until the borrow period expires"}} {
		var out bytes.Buffer
		table := cli.NewTable(&out)
		summarizeKilled(table, []*pb.LeaseEntry{{State: "active"}, {State: c.lent}}, "revoked", c.dryRun)
		if err := table.Flush(); err != nil || !strings.Contains(out.String(), c.want) {
			t.Errorf("want %q: %v\n%s", c.want, err, out.String())
		}
	}
}
