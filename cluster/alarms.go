package cluster

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Kinds of alarms about nodes. Package lease defines the alarms about licenses and seats.
const (
	AlarmDisk        = "disk"
	AlarmJoin        = "join"
	AlarmVersion     = "version"
	AlarmLedger      = "ledger"
	AlarmClock       = "clock"
	AlarmName        = "name"
	AlarmRehearsal   = "rehearsal"
	AlarmSettings    = "settings"
	AlarmTrustedKeys = "trusted_keys"
)

// Alarms returns the text of each active alarm. See Raised.
func (n *Node) Alarms() []string { return lease.AlarmTexts(n.Raised()) }

// Raised returns the active alarms of this node, and those of other nodes that it knows about.
func (n *Node) Raised() (out []lease.Alarm) {
	if n.membership.knowsItIsRetired() { // what it knows about the cluster is outdated
		return slices.DeleteFunc(n.faults.alarms(), func(a lease.Alarm) bool { return a.Kind != FaultRetired })
	}
	out = slices.Concat(n.space.alarms(), n.membership.waitingAlarms(), n.upgrades.alarms(), n.membership.refusedAlarms())
	if n.Rehearsal() {
		out = append(out, lease.Alarm{Kind: AlarmRehearsal,
			Text: "this cluster is a rehearsal of a recovery and must not serve real programs; it sends no notifications and writes no automatic backups"})
	}
	return slices.Concat(out, n.divergence.disputed().alarms(), n.dates.wrongClocks(), n.dates.calendarAhead(),
		n.faults.alarms(), n.faults.settingsAlarms(), nameAlarms(n.gossiped()))
}

// CheckAuditLog raises or clears the alarm about this node's audit log. It blocks if the log's disk hangs.
func (n *Node) CheckAuditLog() {
	if n.recorder != nil {
		n.SetFault(FaultAudit, n.recorder.AuditError())
	}
}

// DeniedRecently reports whether a request for a feature was denied in the hour before the given date.
func (n *Node) DeniedRecently(tenant, feature string, today lease.Date) bool {
	return n.recorder != nil && n.recorder.DeniedRecently(tenant, feature, today)
}

// nodeAlarm returns an alarm about one node.
func nodeAlarm(kind, id, text string) lease.Alarm {
	return lease.Alarm{Kind: kind, Subject: id, Text: "node " + id + ": " + text}
}
