package alarms

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Alarm is an active alarm.
type Alarm struct {
	*pb.Alarm
	// Lapses is set if the alarm announces an expiry. At that time the alarm ends or the next one replaces it, although
	// the problem is not resolved.
	Lapses time.Time
}

// Facts are the inputs of the rules. A fact that is missing raises no alarm.
type Facts struct {
	// Today is the date that the cluster uses for licenses and access tokens. Now is the node's wall clock.
	Today, Now time.Time
	// Raised has the faults that the ledger and the node have detected.
	Raised []lease.Alarm

	Pools    []*pb.PoolStatus
	Products []lease.Product
	// Places has the named products of today, followed by those of the dates on which licenses start soon.
	Places []lease.Places
	// Removable has the IDs of the licenses whose entries have all expired, by the subjects of the alarms that they cause.
	// It is nil if the licenses are unknown.
	Removable map[string]string
	// Denied reports whether a request for a feature was denied recently. It may be nil.
	Denied func(tenant, feature string) bool
	Tokens []access.Token
	// Tables has the tables that all tenants share.
	Tables []lease.TableUse
	// Shares has the shares of the history of the tenants in the scope.
	Shares []history.Share
	// SelectsTenant is true if the reader's commands can be about any tenant.
	SelectsTenant bool

	Node         string // the ID of the node that reports
	Leaderless   bool
	Peers        []cluster.Peer
	WantedVoters int
	Certificates []cluster.CertificateEnd
	// Only the leader knows the following facts. Leading is how long it has been the leader.
	Health  cluster.Autopilot
	Backups *pb.BackupStatus
	Leading time.Duration
}

// List returns the active alarms, the most urgent first. No two of them have the same kind and subject. List
// also sets the severity of each expiry in Pools.
func (f *Facts) List() []Alarm {
	var list []Alarm
	if at := slices.IndexFunc(f.Raised, func(a lease.Alarm) bool { return a.Kind == cluster.FaultRetired }); at >= 0 {
		list = described(f.Raised[at : at+1]) // a retired node's view of the cluster is outdated
	} else {
		list = ordered(slices.Concat(described(f.Raised), f.noLeader(), f.lostNodes(), f.missingVoters(), f.overdueBackup(), f.fillingTables(), f.fillingShares(),
			f.expiringCertificates(), f.expiringTokens(), f.expiringSeats(), f.dueRenewals(), f.missingNames(), f.overdrafts(), f.fullPools()))
	}
	for _, a := range list {
		a.Summary = cmp.Or(a.Summary, a.Text)
		if a.Steps == nil {
			a.Steps = []string{a.Advice}
		}
		if f.SelectsTenant && a.Tenant != "" && a.Tenant != lease.DefaultTenant {
			a.Advice += "; in commands, select the tenant with --tenant"
		}
	}
	return list
}

// raised reports whether the ledger or the node has detected a fault.
func (f *Facts) raised(kind, subject string) bool {
	return slices.ContainsFunc(f.Raised, func(a lease.Alarm) bool { return a.Kind == kind && a.Subject == subject })
}

func newAlarm(kind, subject, text string) Alarm {
	k := KindOf(kind)
	return Alarm{Alarm: &pb.Alarm{Kind: kind, Subject: subject, Text: text, Severity: k.Severity, Advice: k.Advice, Steps: slices.Clone(steps[kind]), Page: "docs/" + k.Page}}
}

// described completes the alarms that the ledger and the node have raised.
func described(raised []lease.Alarm) (list []Alarm) {
	for _, x := range raised {
		a := newAlarm(x.Kind, x.Subject, x.Text)
		a.Summary = x.Summary
		a.Tenant = x.Tenant
		a.Feature = x.Feature
		a.Variant = x.Variant
		list = append(list, a)
	}
	return list
}

// ordered merges the alarms that have the same kind and subject, and sorts the result.
func ordered(all []Alarm) (list []Alarm) {
	type key struct{ kind, subject string }
	first := map[key]Alarm{}
	for _, a := range all {
		known, found := first[key{a.Kind, a.Subject}]
		if !found {
			first[key{a.Kind, a.Subject}] = a
			list = append(list, a)
			continue
		}
		if a.Text != "" {
			known.Text += "; " + a.Text
		}
		if a.Summary != "" {
			known.Summary += "; " + a.Summary
		}
		known.narrowTo(a)
		if Rank(a.Severity) < Rank(known.Severity) {
			known.Severity = a.Severity
		}
	}
	slices.SortStableFunc(list, func(a, b Alarm) int {
		if a.Severity != b.Severity {
			return Rank(a.Severity) - Rank(b.Severity)
		}
		if a.Kind != b.Kind {
			return positionOf(a.Kind) - positionOf(b.Kind)
		}
		return cmp.Or(a.Lapses.Compare(b.Lapses), strings.Compare(a.Subject, b.Subject))
	})
	return list
}

// narrowTo clears each field that says what an alarm is about, unless another alarm, which it now includes, has the same.
func (a Alarm) narrowTo(other Alarm) {
	if a.Feature != other.Feature {
		a.Feature = ""
	}
	if a.Feature == "" || a.Variant != other.Variant {
		a.Variant = ""
	}
	if a.Feature == "" || a.Version != other.Version {
		a.Version = ""
	}
	if a.Vendor != other.Vendor {
		a.Vendor = ""
	}
}

// Rank orders the severities. The most urgent one has the lowest rank.
func Rank(severity string) int { return slices.Index(Severities, severity) }

// Messages returns the API messages of alarms.
func Messages(list []Alarm) (messages []*pb.Alarm) {
	for _, a := range list {
		messages = append(messages, a.Alarm)
	}
	return messages
}
