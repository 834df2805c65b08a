package doctor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// checkLogVersion reports the nodes that keep the cluster on an older Raft log format. The cluster rejects operations
// that need a newer log format until every member supports that format.
func (d *Doctor) checkLogVersion(nodes []*Visit) {
	at, highest := uint32(0), uint32(0)
	for _, v := range nodes {
		at, highest = max(at, v.Who.LogVersion), max(highest, v.Who.LogVersionUnderstood)
	}
	if highest == 0 {
		return // no node reports a log version
	}
	held := false
	for _, v := range nodes {
		if u := v.Who.LogVersionUnderstood; u > 0 && u < highest {
			held = true
			d.warn("version/log", v.Who.Name, fmt.Sprintf("%s supports log version %d, but other nodes support %d; the cluster stays at version %d and rejects operations that need a newer one", v.Who.Name, u, highest, at),
				"upgrade the node; seatkeeper operator upgrade shows which node is next (see docs/operate/upgrades.md)")
		}
	}
	switch silent := d.silentMembers(nodes); {
	case held:
	case at >= highest:
		d.ok("version/log", "", "the log is at version %d, which all nodes support", at)
	case len(silent) > 0:
		d.warn("version/log", "", fmt.Sprintf("the log stays at version %d although all reachable nodes support %d; the cluster is waiting for %s", at, highest, strings.Join(silent, ", ")),
			"start the node, or remove it from the cluster (see docs/operate/membership.md)")
	}
}

func (d *Doctor) silentMembers(nodes []*Visit) (ids []string) {
	for _, v := range nodes {
		for _, m := range v.Who.RaftState.GetMembers() {
			there := slices.ContainsFunc(nodes, func(o *Visit) bool { return o.Who.Id == m.Id })
			if !there && !slices.Contains(ids, m.Id) {
				ids = append(ids, m.Id)
			}
		}
	}
	slices.Sort(ids)
	return ids
}

// checkTokens reports access tokens that have expired or expire soon. Each access token is reported only once, although
// every node lists it.
func (d *Doctor) checkTokens(nodes []*Visit) {
	var ends []*pb.TokenEnd
	required := false
	for _, v := range nodes {
		required = required || v.Who.TokensRequired
		for _, x := range v.Who.TokensEnding {
			if !slices.ContainsFunc(ends, func(o *pb.TokenEnd) bool { return o.Id == x.Id }) {
				ends = append(ends, x)
			}
		}
	}
	for _, x := range ends {
		at, err := time.Parse(time.RFC3339, x.Expires)
		if err != nil {
			continue
		}
		do := fmt.Sprintf("find the token's purpose with seatkeeper token list, create a replacement with seatkeeper token create --role %s, then run seatkeeper token revoke %s", x.Role, x.Id)
		if left := at.Sub(d.Now()); left > 0 {
			d.warn("token/dates", x.Id, fmt.Sprintf("access token %s (role %s) expires in %s, on %s", x.Id, x.Role, days(left), at.Format(time.DateOnly)), do)
		} else {
			d.warn("token/dates", x.Id, fmt.Sprintf("access token %s (role %s) expired on %s, and requests that use it are rejected", x.Id, x.Role, at.Format(time.DateOnly)), do)
		}
	}
	if required && len(ends) == 0 {
		d.ok("token/dates", "", "no access token expires within %d days", int(expirySoon.Hours()/24))
	}
}
