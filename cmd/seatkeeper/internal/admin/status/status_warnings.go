package status

import (
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/view"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// statusWarnings returns what needs attention although it is not an alarm: missing voters, and seats that expire soon.
func statusWarnings(s *pb.StatusResponse) (list []string) {
	if missing := view.MissingVoters(len(s.Nodes), s.WantedVoters); missing != "" {
		list = append(list, missing+"; see seatkeeper doctor")
	}
	today, err := time.Parse(time.RFC3339, s.Calendar)
	if err != nil {
		return list
	}
	for _, p := range s.Pools {
		for _, e := range p.Ends {
			at, err := time.Parse(time.RFC3339, e.At)
			left := at.Sub(today)
			if err != nil || left <= 0 || left >= view.ExpirySoon {
				continue
			}
			seats := cli.Plural(int(e.Seats), "seat")
			if p.Uncounted {
				seats = "all seats"
			}
			list = append(list, fmt.Sprintf("the license for %s of %s expires in %s (valid through %s)",
				seats, cli.Printable(view.EditionName(p)), cli.Plural(int(left.Hours()/24), "day"), view.ExpiryOf(e.At, e.Tz)))
		}
	}
	return list
}
