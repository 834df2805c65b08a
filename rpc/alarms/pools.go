package alarms

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// serverOf returns the third-party server of a pool, or "" if the pool is not mirrored.
func serverOf(p *pb.PoolStatus) string {
	if p.External == nil {
		return ""
	}
	return cmp.Or(p.External.Server, "mirror:"+p.External.Mirror)
}

// versionOf returns the highest version for which a pool grants seats, or "" if that is unknown.
func versionOf(p *pb.PoolStatus) string { return cmp.Or(p.Version, p.External.GetHighestVersion()) }

func editionOf(p *pb.PoolStatus) string {
	name := strings.TrimSpace(p.Feature + " " + versionOf(p))
	if variant := p.Terms.GetVariant(); variant != "" {
		name += fmt.Sprintf(" (edition %q)", variant)
	}
	return name
}

// poolAlarm returns an alarm whose text names the pool and continues with the given words.
func poolAlarm(kind string, p *pb.PoolStatus, words string) Alarm {
	a := newAlarm(kind, p.Tenant+"/"+p.Feature+"/"+p.Version, editionOf(p))
	a.Tenant = p.Tenant
	a.Feature = p.Feature
	a.Variant = p.Terms.GetVariant()
	a.Vendor = p.Vendor
	a.Version = versionOf(p)
	a.Summary = "the pool"
	if a.Variant != "" { // the alarms of several editions are merged
		a.Summary = fmt.Sprintf("the edition %q", a.Variant)
	}
	if server := serverOf(p); server != "" {
		a.Subject += "/" + server
		a.Text += " on " + server
		a.Summary += " on " + server
	}
	a.Text += " of tenant " + p.Tenant + " " + words
	a.Summary += " " + words
	return a
}

// overdraftOf returns how many overdraft seats of a pool are in use, and how many more the policy allows.
func overdraftOf(p *pb.PoolStatus) (used, left int32) {
	if p.Uncounted {
		return 0, 0
	}
	beyond := max(0, p.InUse-p.Total)
	return max(0, beyond-p.OverUse), max(0, p.OverdraftAllowed-beyond)
}

func (f *Facts) overdrafts() (list []Alarm) {
	for _, p := range f.Pools {
		if used, left := overdraftOf(p); used > 0 {
			list = append(list, poolAlarm(Overdraft, p, fmt.Sprintf("uses its overdraft: %d in use beyond the %d licensed, %d more allowed", used, p.Total, left)))
		}
	}
	return list
}

// freeSeats returns how many seats of a pool a person can get. That includes the headroom, which is kept from jobs.
func freeSeats(p *pb.PoolStatus) int32 { return p.GetFree() + p.External.GetIdleHeadroom() }

// feature has the pools of one feature, and the demand for its seats.
type feature struct {
	pools  []*pb.PoolStatus
	queued int32
	denied bool
	// payer is set if the feature lacks seats because it lacks license tokens or suite seats. Only the payer has an alarm.
	payer *feature
	// starved names the features that are wanted, and that this feature cannot pay for.
	starved []string
}

func (x *feature) wanted() bool { return x.queued > 0 || x.denied }

// features groups the pools by feature, and adds the demand for a feature to that of its exhausted payer.
func (f *Facts) features() (list []*feature) {
	type key struct{ tenant, name string }
	byName := map[key]*feature{}
	for _, p := range f.Pools {
		x := byName[key{p.Tenant, p.Feature}]
		if x == nil {
			x = &feature{denied: f.Denied != nil && f.Denied(p.Tenant, p.Feature)}
			byName[key{p.Tenant, p.Feature}] = x
			list = append(list, x)
		}
		x.pools = append(x.pools, p)
		x.queued += p.Queued
	}
	for _, x := range list {
		first := x.pools[0]
		payer := byName[key{first.Tenant, first.Draw.GetFeature()}]
		hasOwnSeats := slices.ContainsFunc(x.pools, func(p *pb.PoolStatus) bool { return p.Draw == nil })
		if payer == nil || hasOwnSeats || slices.ContainsFunc(payer.pools, func(p *pb.PoolStatus) bool { return p.Total == 0 || freeSeats(p) >= first.Draw.Cost }) {
			continue
		}
		x.payer = payer
		if x.wanted() {
			payer.starved = append(payer.starved, first.Feature)
			payer.queued = max(payer.queued, x.queued)
			payer.denied = payer.denied || x.denied
		}
	}
	return list
}

// fullPools reports the pools that have no free seat. A full pool is good use of a license, so the alarm is a warning
// only if requests are waiting or were denied recently.
func (f *Facts) fullPools() (list []Alarm) {
	fenced := f.raised(lease.AlarmRestored, "")
	for _, x := range f.features() {
		if x.payer != nil {
			continue
		}
		for _, p := range x.full() {
			if !fenced || p.InUse+p.Reserved >= p.Total { // the seats behind a fence are not free, but it has its own alarm
				list = append(list, x.fullAlarm(p))
			}
		}
	}
	return list
}

// full returns the pools that are full. A pool is not full if a higher version has a free seat, because higher versions
// can serve requests for lower ones. Another edition or vendor can serve them too, unless requests have failed in spite of it.
// Named seats do not count beside floating ones, because most people cannot use them.
func (x *feature) full() (pools []*pb.PoolStatus) {
	editionKey := func(p *pb.PoolStatus) string {
		if x.wanted() {
			return p.Vendor + "/" + p.Terms.GetVariant()
		}
		return ""
	}
	counted := x.pools
	named := func(p *pb.PoolStatus) bool { return p.Terms.GetNamedUsers() }
	if slices.ContainsFunc(counted, func(p *pb.PoolStatus) bool { return !named(p) && p.Total > 0 }) {
		counted = slices.DeleteFunc(slices.Clone(counted), named)
	}
	highestFree := map[string]string{}
	for _, p := range counted {
		if len(x.starved) == 0 && freeSeats(p) > 0 && lease.CompareVersions(versionOf(p), highestFree[editionKey(p)]) >= 0 {
			highestFree[editionKey(p)] = versionOf(p)
		}
	}
	for _, p := range counted {
		version, free := highestFree[editionKey(p)]
		used, left := overdraftOf(p)
		switch {
		case p.Total == 0, p.Uncounted, p.InUse == 0 && !x.wanted():
		case free && lease.CompareVersions(version, versionOf(p)) >= 0:
		case p.External.GetStale(), p.OverUse > 0, used > 0 && left > 0: // these conditions have their own alarms
		default:
			pools = append(pools, p)
		}
	}
	return pools
}

func (x *feature) fullAlarm(p *pb.PoolStatus) Alarm {
	lack := "has no free seat"
	if len(x.starved) > 0 {
		lack = "has too few free seats for " + listed(x.starved)
	}
	words := fmt.Sprintf("%s: %d of %d in use, %d reserved, %d waiting", lack, p.InUse, p.Total, p.Reserved, x.queued)
	if p.HeldBack > 0 {
		words += fmt.Sprintf(", %d held back for seats of other versions", p.HeldBack)
	}
	if x.denied {
		words += ", and a request was denied in the last hour"
	}
	if _, left := overdraftOf(p); left > 0 {
		words += fmt.Sprintf("; the overdraft allows %d more", left)
	}
	a := poolAlarm(PoolFull, p, words)
	a.StarvedFeatures = x.starved[:min(len(x.starved), maxNamed)]
	a.Advice = fmt.Sprintf("run seatkeeper leases --feature %s to see who holds the seats, and seatkeeper denials to see who was denied", p.Feature)
	if p.InUse == 0 && p.Reserved > 0 {
		a.Advice = "run seatkeeper status to see who the seats are reserved for"
		a.Steps = []string{"check who the seats are reserved for"}
	}
	a.Advice += "; the alarm clears when a seat is free"
	if x.wanted() {
		a.Severity = Warning
	}
	return a
}
