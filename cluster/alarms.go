package cluster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
)

// The kinds of alarms about nodes. Those of the ledger are in package lease.
const (
	AlarmDisk        = "disk"
	AlarmJoin        = "join"
	AlarmVersion     = "version"
	AlarmLedger      = "ledger"
	AlarmClock       = "clock"
	AlarmName        = "name"
	AlarmTrustedKeys = "trusted_keys"
)

// Alarms lists the texts of Raised.
func (n *Node) Alarms() []string { return lease.AlarmTexts(n.Raised()) }

// Raised lists what an operator should look at on this node and, as far as it knows, on the others.
func (n *Node) Raised() (out []lease.Alarm) {
	raise := func(kind string, texts ...string) {
		for _, text := range texts {
			out = append(out, lease.Alarm{Kind: kind, Subject: subjectOf(text), Text: text})
		}
	}
	disks := n.disks()
	for _, s := range n.configuration().Servers {
		if disks[string(s.ID)] != hasSpace {
			raise(AlarmDisk, fmt.Sprintf("node %s: its disk is nearly full", s.ID))
		}
	}
	if why := n.full.Load(); why != nil {
		raise(AlarmDisk, why.Error())
	}
	if waiting := n.joinAlarms.Load(); waiting != nil {
		raise(AlarmJoin, *waiting...)
	}
	raise(AlarmVersion, n.versionAlarms()...)
	raise(AlarmLedger, n.disputed().alarms()...)
	if wrong := n.dates.wrong.Load(); wrong != nil {
		raise(AlarmClock, *wrong...)
	}
	return slices.Concat(out, n.faults.alarms(n.id), nameAlarms(n.gossiped()))
}

// subjectOf returns the server id of an alarm about one node, which begins with "node ID".
func subjectOf(text string) (id string) {
	_, _ = fmt.Sscanf(text, "node %s", &id)
	return strings.TrimSuffix(id, ":")
}
