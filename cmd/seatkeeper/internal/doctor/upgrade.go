package doctor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// checkLogVersion reports the nodes that keep the cluster on an older log version. The cluster rejects new kinds of
// command until every member supports them.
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
			d.warn("version/log", v.Who.Name, fmt.Sprintf("%s understands log version %d and others %d: the cluster stays at %d, and what is new is refused", v.Who.Name, u, highest, at),
				"upgrade it; seatkeeper operator upgrade shows which node is next (runbook, Upgrade)")
		}
	}
	switch silent := d.silentMembers(nodes); {
	case held:
	case at >= highest:
		d.ok("version/log", "", "the log is at version %d, and all nodes understand it", at)
	case len(silent) > 0:
		d.warn("version/log", "", fmt.Sprintf("the log stays at version %d and all that answer understand %d: it waits for %s", at, highest, strings.Join(silent, ", ")),
			"start it, or remove it from the members (runbook, A node is lost)")
	}
}

// silentMembers returns the IDs of the members that did not respond.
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

// checkTokens reports access tokens that have expired or expire soon. All nodes list the same tokens, so each is
// reported only once.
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
		do := fmt.Sprintf("seatkeeper token list says what it is for; seatkeeper token create --role %s makes another, and seatkeeper token revoke %s takes this one away", x.Role, x.Id)
		if left := at.Sub(d.Now()); left > 0 {
			d.warn("token/dates", x.Id, fmt.Sprintf("the token %s of the role %s ends in %d days, on %s", x.Id, x.Role, int(left.Hours()/24), at.Format(time.DateOnly)), do)
		} else {
			d.warn("token/dates", x.Id, fmt.Sprintf("the token %s of the role %s ended on %s: whoever uses it is refused", x.Id, x.Role, at.Format(time.DateOnly)), do)
		}
	}
	if required && len(ends) == 0 {
		d.ok("token/dates", "", "no token ends within %d days", int(expirySoon.Hours()/24))
	}
}
