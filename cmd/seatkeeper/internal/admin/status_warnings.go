package admin

import (
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// ExpirySoon is how far in advance status and doctor warn of an expiry.
const ExpirySoon = 30 * 24 * time.Hour

// statusWarnings returns what needs attention although it is not an alarm: missing voters, and seats that expire soon.
func statusWarnings(s *pb.StatusResponse) (list []string) {
	if missing := MissingVoters(len(s.Nodes), s.WantedVoters); missing != "" {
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
			if err != nil || left <= 0 || left >= ExpirySoon {
				continue
			}
			seats := cli.Plural(int(e.Seats), "seat")
			if p.Uncounted {
				seats = "all seats"
			}
			list = append(list, fmt.Sprintf("the license for %s of %s expires in %s (valid through %s)",
				seats, cli.Printable(cli.PoolName(p)), cli.Plural(int(left.Hours()/24), "day"), ExpiryOf(e.At, e.Tz)))
		}
	}
	return list
}

// MissingVoters describes a cluster that has fewer members than it should have voters. Otherwise it returns "".
func MissingVoters(members int, wanted uint32) string {
	if members == 0 || members >= int(wanted) {
		return ""
	}
	verb := "have"
	if members == 1 {
		verb = "has"
	}
	return fmt.Sprintf("only %d of %d voters %s joined the cluster", members, wanted, verb)
}
