package notify

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/view"
	"github.com/seatkeeper/seatkeeper/lease"
)

// These kinds of notification do not come from an alarm. A notification about an alarm has the same kind as the alarm.
const (
	kindLicenseEnds = "licence_ends"
	kindPoolFull    = "pool_full"
	kindNodeLost    = "node_lost"
	kindNoLeader    = "no_leader"
)

// These delays set how long a problem must last before a notification is sent.
const (
	alarmDelay    = 10 * time.Second // long enough for an operator to copy a new key and then its certificate
	lossDelay     = time.Minute      // longer than a restart or an election
	poolFullDelay = 10 * time.Minute
)

const day = 24 * time.Hour

// A notification is sent when seats are due to expire within each of these numbers of days.
var warningDays = []int{1, 7, 30}

// A condition is a current problem, identified by its kind and subject. A notification is sent once the problem has
// lasted longer than the delay field specifies.
type condition struct {
	lease.Alarm
	delay time.Duration
	// A license warning lapses when the next warning is due or the seats expire. That does not resolve the problem.
	lapses time.Time
}

func newCondition(kind, subject, text string, delay time.Duration) condition {
	return condition{Alarm: lease.Alarm{Kind: kind, Subject: subject, Text: text}, delay: delay}
}

func alarmConditions(alarms []lease.Alarm) (list []condition) {
	for _, a := range alarms {
		if a.Kind != cluster.FaultNotify { // a notification about failed deliveries could not arrive until deliveries work again
			list = append(list, condition{Alarm: a, delay: alarmDelay})
		}
	}
	return list
}

func lostNodes(health cluster.Autopilot) (list []condition) {
	for _, s := range health.Servers {
		if !s.Healthy {
			list = append(list, newCondition(kindNodeLost, s.ID,
				fmt.Sprintf("node %s is unreachable or lagging; the cluster's failure tolerance is now %d", s.ID, health.FailureTolerance), lossDelay))
		}
	}
	return list
}

// expiringSeats reports seats that expire soon. All seats of a vendor that expire on the same day are reported
// together. The seats are grouped because a license file may have thousands of features.
func expiringSeats(pools []lease.PoolStatus, today lease.Date) (list []condition) {
	heads := map[string]string{}
	features := map[string][]string{}
	lapses := map[string]time.Time{}
	for _, p := range pools {
		for _, e := range p.Ends {
			left := e.At.Time().Sub(today.Time())
			stage := slices.IndexFunc(warningDays, func(days int) bool { return left <= time.Duration(days)*day })
			if left <= 0 || stage < 0 {
				continue
			}
			last := e.At.Time().Add(-time.Second).In(time.FixedZone("", e.Zone*60)).Format(time.DateOnly)
			subject := fmt.Sprintf("%s/%s/%s/%dd", p.Tenant, p.Vendor, last, warningDays[stage])
			where := ""
			if server := serverOf(&p); server != "" {
				subject, where = subject+"/"+server, " on "+server
			}
			within := "a day"
			if left > day {
				within = fmt.Sprintf("%d days", (left+day-1)/day)
			}
			heads[subject] = fmt.Sprintf("a license from vendor %s for tenant %s%s expires within %s (last valid day %s): ", p.Vendor, p.Tenant, where, within, last)
			lapses[subject] = e.At.Time()
			if stage > 0 {
				lapses[subject] = e.At.Time().Add(-time.Duration(warningDays[stage-1]) * day)
			}
			seats := fmt.Sprintf("%d of %d", e.Seats, max(p.Total, e.Seats))
			if p.Uncounted {
				seats = "all"
			}
			features[subject] = append(features[subject], seats+" seats of "+nameOf(&p))
		}
	}
	for _, subject := range slices.Sorted(maps.Keys(heads)) {
		c := newCondition(kindLicenseEnds, subject, heads[subject]+strings.Join(features[subject], ", "), 0)
		c.lapses = lapses[subject]
		list = append(list, c)
	}
	return list
}

// serverOf returns the third-party server of a pool, or "" if the pool is not mirrored.
func serverOf(p *lease.PoolStatus) string {
	if p.External == nil {
		return ""
	}
	return view.ServerName(p.External.Mirror, p.External.Server)
}

// versionOf returns the highest version for which a pool grants seats, or "" if that is unknown.
func versionOf(p *lease.PoolStatus) string {
	if p.External == nil {
		return p.Version
	}
	return cmp.Or(p.Version, p.External.Highest)
}

func nameOf(p *lease.PoolStatus) string { return strings.TrimSpace(p.Feature + " " + versionOf(p)) }

// fullPools reports each feature version that has no free seat. A version is not full if a higher version has a free
// seat, because higher versions can serve requests for lower ones. A pool with a stale report is left out, because its
// mirror has an alarm.
func fullPools(pools []lease.PoolStatus) (list []condition) {
	type feature struct{ tenant, name string }
	highestFree := map[feature]string{}
	for _, p := range pools {
		if k := (feature{p.Tenant, p.Feature}); p.Free > 0 && lease.CompareVersions(versionOf(&p), highestFree[k]) >= 0 {
			highestFree[k] = versionOf(&p)
		}
	}
	for _, p := range pools {
		version, free := highestFree[feature{p.Tenant, p.Feature}]
		if p.Total == 0 || p.InUse+p.Queued == 0 || free && lease.CompareVersions(version, versionOf(&p)) >= 0 || p.External != nil && p.External.Stale {
			continue
		}
		subject, name := p.Tenant+"/"+p.Feature+"/"+p.Version, nameOf(&p)
		if server := serverOf(&p); server != "" {
			subject, name = subject+"/"+server, name+" on "+server
		}
		list = append(list, newCondition(kindPoolFull, subject,
			fmt.Sprintf("%s of tenant %s has had no free seat for %.0f minutes: %d of %d in use, %d reserved, %d waiting",
				name, p.Tenant, poolFullDelay.Minutes(), p.InUse, p.Total, p.Reserved, p.Queued), poolFullDelay))
	}
	return list
}
