package reports

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// groupNotes explains the costs that belong to no group. A record keeps the groups of its time, so that a change of the
// policy does not change the charges for closed months.
func (c *costReport) groupNotes(r reader, rows []*row, period history.Range) []string {
	byGroup := c.by == groupings["group"] || c.by == groupings["host_group"]
	withoutGroup := func(cost *pb.RenewalCost) bool { return cost.Key == "" && !cost.Unused }
	if !byGroup || !slices.ContainsFunc(c.rows, withoutGroup) {
		return nil
	}
	note := "Some costs have no group. Usage keeps the groups that the policy defined when it was recorded or imported."
	logged := func(x *row) bool {
		logs, _ := c.survey.logsOf(r, x.feature) // an error costs only a sentence of the note
		return logs.All.Within(period).Length() > 0
	}
	if slices.ContainsFunc(rows, func(x *row) bool { return slices.ContainsFunc(x.pools(), logged) }) {
		note += " To regroup a debug log, apply a policy with the groups, and import the log again with seatkeeper usage import --replace and its earlier options."
	}
	return []string{note}
}
