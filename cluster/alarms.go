package cluster

import (
	"fmt"
	"slices"
	"strings"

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
	raise := func(kind string, texts ...string) {
		for _, text := range texts {
			out = append(out, lease.Alarm{Kind: kind, Subject: subjectOf(text), Text: text})
		}
	}
	raise(AlarmDisk, n.space.alarms()...)
	raise(AlarmJoin, n.membership.waitingAlarms()...)
	raise(AlarmVersion, n.upgrades.alarms()...)
	out = append(out, n.membership.refusedAlarms()...)
	if n.Rehearsal() {
		raise(AlarmRehearsal, "this cluster is a rehearsal of a recovery and must not serve real programs; it sends no notifications and writes no automatic backups")
	}
	raise(AlarmLedger, n.divergence.disputed().alarms()...)
	raise(AlarmClock, n.dates.wrongClocks()...)
	raise(lease.AlarmCalendar, n.dates.calendarAhead()...)
	return slices.Concat(out, n.faults.alarms(), n.faults.settingsAlarms(), nameAlarms(n.gossiped()))
}

// subjectOf returns the server ID from an alarm text that begins with "node ID". The text of every alarm about a single
// node must begin with "node" and the server ID.
func subjectOf(text string) (id string) {
	_, _ = fmt.Sscanf(text, "node %s", &id)
	return strings.TrimSuffix(id, ":")
}
