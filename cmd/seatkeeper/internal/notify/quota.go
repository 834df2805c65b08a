package notify

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/rpc/alarms"
)

// The replicated state has room for lease.MaxNotes notes of the cluster. These limits and the 256 notes of a sentSet leave
// room for the notifications about nodes, however many alarms the tenants have.
const (
	// maxPerKind limits the tracked notifications of one kind, and the critical alarms of one kind and tenant that are
	// always sent.
	maxPerKind = 100
	// maxTracked limits the tracked notifications of all kinds.
	maxTracked = 400
	// reserve is how far both limits can be exceeded for tenants that have no notification of a kind yet.
	reserve = 100
	// maxOneTime limits the one-time notifications that wait for delivery.
	maxOneTime = 100
)

// A quota decides in one poll which alarms get their own notification.
type quota struct {
	tracked, oneTime int
	ofKind           map[string]int
	tenants          map[string]map[string]bool // the tenants that have a tracked notification, by kind
}

// newQuota counts the stored notifications. The keys are those of the active alarms.
func newQuota(records map[string]record, active []alarms.Alarm, keys []string) *quota {
	q := &quota{ofKind: map[string]int{}, tenants: map[string]map[string]bool{}}
	for key, r := range records {
		switch {
		case r.OneTime:
			q.oneTime++
		case key != countKey(r.Kind):
			q.tracked++
			q.ofKind[r.Kind]++
		}
	}
	for i, a := range active {
		if q.tenants[a.Kind] == nil {
			q.tenants[a.Kind] = map[string]bool{}
		}
		if r, known := records[keys[i]]; known && !r.OneTime {
			q.tenants[a.Kind][a.Tenant] = true
		}
	}
	return q
}

// track reports whether there is room to track the notification of an alarm, and takes that room.
func (q *quota) track(a alarms.Alarm) bool {
	tenants := q.tenants[a.Kind]
	extra := 0
	if !tenants[a.Tenant] && len(tenants) < reserve {
		extra = reserve
	}
	if q.ofKind[a.Kind] >= maxPerKind+extra || a.Tenant != "" && q.tracked >= maxTracked+extra {
		return false
	}
	q.tracked++
	q.ofKind[a.Kind]++
	tenants[a.Tenant] = true
	return true
}

// urgentOf reports for each alarm whether it must be sent even if it cannot be tracked. The most urgent alarms must come first.
func urgentOf(active []alarms.Alarm) []bool {
	urgent := make([]bool, len(active))
	seen := map[[2]string]int{}
	for i, a := range active {
		group := [2]string{a.Kind, a.Tenant}
		seen[group]++
		urgent[i] = a.Severity == alarms.Critical && seen[group] <= maxPerKind
	}
	return urgent
}

// countKey returns the key of the notification that counts the unsent alarms of a kind. If that number or the affected tenants
// change, the notification is sent again, at most once a day.
func countKey(kind string) string { return notePrefix + "more/" + kind }

// countText describes the unsent alarms of one kind.
func countText(unsent []alarms.Alarm) string {
	const maxNamed = 5
	tenants := map[string]bool{}
	for _, a := range unsent {
		tenants[a.Tenant] = true
	}
	delete(tenants, "")
	names := slices.Sorted(maps.Keys(tenants))
	if more := len(names) - maxNamed; more > 0 {
		names = append(names[:maxNamed], fmt.Sprintf("and %d more", more))
	}
	text := fmt.Sprintf("there are too many alarms of the kind %s to send each one; not sent: %d", unsent[0].Kind, len(unsent))
	if len(names) > 0 {
		text += " (tenants: " + strings.Join(names, ", ") + ")"
	}
	return text + "; the dashboard shows the alarms of each tenant"
}
