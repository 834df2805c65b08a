package lease

import (
	"fmt"
	"time"
)

// Alarm is a condition that needs an operator's attention. Kind and Subject identify the alarm for as long as
// it lasts, while the numbers in Text may change.
type Alarm struct {
	Kind string
	// Subject is a server ID, a tenant, or begins with TENANT/FEATURE. It is empty for an alarm about the whole cluster.
	Subject string
	Text    string
	// Summary is Text without the tenant, the feature and any advice. It may be empty.
	Summary string
	// Tenant, Feature and Variant say what the alarm is about. Each is empty if it is not about exactly one.
	Tenant, Feature, Variant string
}

// featureAlarm returns an alarm about one feature of a tenant.
func featureAlarm(kind, tenant, feature, summary string) Alarm {
	return Alarm{Kind: kind, Subject: tenant + "/" + feature, Text: "feature " + feature + ": " + summary, Summary: summary, Tenant: tenant, Feature: feature}
}

// The kinds of alarms that the ledger raises.
const (
	AlarmCalendar    = "calendar"
	AlarmRestored    = "restored"
	AlarmSoftLimit   = "soft_limit"
	AlarmOverUse     = "over_use"
	AlarmGrace       = "grace"
	AlarmRevoked     = "revoked"
	AlarmReclaimed   = "reclaimed"
	AlarmFenceLifted = "fence_lifted"
)

// AlarmTexts returns the Text of each alarm.
func AlarmTexts(alarms []Alarm) (texts []string) {
	for _, a := range alarms {
		texts = append(texts, a.Text)
	}
	return texts
}

// Alarms returns the texts of the alarms that Raised returns.
func (ld *Ledger) Alarms(tenant string) []string { return AlarmTexts(ld.Raised(tenant)) }

// Raised returns the alarms about the cluster and about the features of a tenant. An empty tenant means all
// tenants.
func (ld *Ledger) Raised(tenant string) (out []Alarm) {
	out = ld.calendarAlarms()
	out = append(out, ld.fenceAlarms(tenant)...)
	out = append(out, ld.reclaimAlarms(tenant)...)
	out = append(out, ld.softAlarms(tenant)...)
	out = append(out, ld.poolAlarms(tenant, "")...)
	for _, o := range ld.Overdrawn(tenant) {
		text := fmt.Sprintf("borrowed lease %d was reclaimed early, so %s may be in use twice until %s", o.ID, seatsText(o.Count), o.Until.Time().Format(time.DateTime))
		a := featureAlarm(AlarmRevoked, o.Tenant, o.Feature, text)
		a.Subject += fmt.Sprintf("/%d", o.ID)
		out = append(out, a)
	}
	out = append(out, ld.bookingAlarms(tenant)...)
	return append(out, ld.mirrorAlarms(tenant)...)
}

// RaisedFor returns the alarms that one vendor may see. It leaves out the alarms that are kept by feature name, such as
// soft limits and fences, because several vendors can use the same name.
func (ld *Ledger) RaisedFor(tenant, vendor string) []Alarm {
	return append(ld.calendarAlarms(), ld.poolAlarms(tenant, vendor)...)
}
