package notify

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
)

// The kinds of notices that are no alarms; an alarm's notice has its kind.
const (
	kindLicenceEnds = "licence_ends"
	kindPoolFull    = "pool_full"
	kindNodeLost    = "node_lost"
	kindNoLeader    = "no_leader"
)

// How long a condition must last for a notice.
const (
	alarmLasts = 10 * time.Second // a key is copied before its certificate
	lossLasts  = time.Minute      // a restart and an election take less
	fullLasts  = 10 * time.Minute
)

const day = 24 * time.Hour

// warningDays are how long before the end of seats there is a notice.
var warningDays = []int{1, 7, 30}

// condition is identified by its kind and subject.
type condition struct {
	lease.Alarm
	lasts time.Duration
}

func newCondition(kind, subject, text string, lasts time.Duration) condition {
	return condition{lease.Alarm{Kind: kind, Subject: subject, Text: text}, lasts}
}

func alarmConditions(alarms []lease.Alarm) (list []condition) {
	for _, a := range alarms {
		if a.Kind != cluster.FaultNotify { // it would arrive when it is no longer true
			list = append(list, condition{a, alarmLasts})
		}
	}
	return list
}

func lostNodes(health cluster.Autopilot) (list []condition) {
	for _, s := range health.Servers {
		if !s.Healthy {
			list = append(list, newCondition(kindNodeLost, s.ID,
				fmt.Sprintf("node %s does not answer or does not keep up; the cluster survives the loss of %d more", s.ID, health.FailureTolerance), lossLasts))
		}
	}
	return list
}

// endingSeats makes one condition of all that a vendor's licences lose on one day: a file may have
// thousands of features.
func endingSeats(pools []lease.PoolStatus, today lease.Calendar) (list []condition) {
	heads, features := map[string]string{}, map[string][]string{}
	for _, p := range pools {
		for _, e := range p.Ends {
			left := e.At.Time().Sub(today.Time())
			stage := slices.IndexFunc(warningDays, func(days int) bool { return left <= time.Duration(days)*day })
			if left <= 0 || stage < 0 {
				continue
			}
			last := e.At.Time().Add(-time.Second).In(time.FixedZone("", e.Zone*60)).Format(time.DateOnly)
			subject := fmt.Sprintf("%s/%s/%s/%dd", p.Tenant, p.Vendor, last, warningDays[stage])
			within := "a day"
			if left > day {
				within = fmt.Sprintf("%d days", (left+day-1)/day)
			}
			heads[subject] = fmt.Sprintf("a licence of %s for tenant %s ends within %s, after %s: ", p.Vendor, p.Tenant, within, last)
			seats := fmt.Sprintf("%d of %d", e.Seats, max(p.Total, e.Seats))
			if p.Uncounted {
				seats = "all"
			}
			features[subject] = append(features[subject], fmt.Sprintf("%s seats of %s %s", seats, p.Feature, p.Version))
		}
	}
	for _, subject := range slices.Sorted(maps.Keys(heads)) {
		list = append(list, newCondition(kindLicenceEnds, subject, heads[subject]+strings.Join(features[subject], ", "), 0))
	}
	return list
}

// fullPools finds the versions for which no pool has a free seat: a higher version serves them too.
func fullPools(pools []lease.PoolStatus) (list []condition) {
	type feature struct{ tenant, name string }
	highestFree := map[feature]string{}
	for _, p := range pools { // by version
		if p.Free > 0 {
			highestFree[feature{p.Tenant, p.Feature}] = p.Version
		}
	}
	for _, p := range pools {
		version, free := highestFree[feature{p.Tenant, p.Feature}]
		if p.Total == 0 || p.InUse+p.Queued == 0 || free && lease.CompareVersions(version, p.Version) >= 0 {
			continue
		}
		list = append(list, newCondition(kindPoolFull, p.Tenant+"/"+p.Feature+"/"+p.Version,
			fmt.Sprintf("%s %s of tenant %s has had no free seat for %.0f minutes: %d of %d in use, %d reserved, %d waiting",
				p.Feature, p.Version, p.Tenant, fullLasts.Minutes(), p.InUse, p.Total, p.Reserved, p.Queued), fullLasts))
	}
	return list
}
