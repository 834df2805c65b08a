package doctor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/rpc/alarms"
)

// checkLogVersion reports the nodes that keep the cluster on an older Raft log format. The cluster rejects operations
// that need a newer log format until every member supports that format.
func (d *Doctor) checkLogVersion(nodes []*Visit) {
	at, highest := uint32(0), uint32(0)
	for _, v := range nodes {
		at, highest = max(at, v.Who.LogVersion), max(highest, v.Who.LogVersionUnderstood)
	}
	if len(d.leaders(nodes)) == 0 {
		return // the nodes may not have replayed their logs yet
	}
	held := false
	for _, v := range nodes {
		if u := v.Who.LogVersionUnderstood; u < highest {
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

// checkTokens confirms that no access token is about to expire.
func (d *Doctor) checkTokens(nodes []*Visit) {
	required := slices.ContainsFunc(nodes, func(v *Visit) bool { return v.Who.TokensRequired })
	if required && !d.hasReported(alarms.TokenEnds) {
		d.ok("token/dates", "", "no access token needs to be replaced soon")
	}
}
