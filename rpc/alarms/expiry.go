package alarms

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	day = 24 * time.Hour
	// Notice is how far in advance an expiry is announced.
	Notice = 30 * day
	// urgent is the time left at which the announcement becomes critical.
	urgent = 7 * day
	// ExpiredTokenNotice is how long an expired access token is reported, because clients may still be trying to use it.
	ExpiredTokenNotice = 7 * day
	// expiredNotice is how long expired seats stay critical if their license cannot be removed.
	expiredNotice = 30 * day
	// maxNamed limits how many features, products, nodes or access tokens one alarm names.
	maxNamed = 10
)

// An expiry is announced when each of these times is left. The subject names the stage, so that each stage has its own
// notification.
var stages = []time.Duration{day, urgent, Notice}

// NoticeFor returns how far in advance the expiry of a certificate or an access token is announced. Automatic renewals
// usually happen when a third of the lifetime is left, so they cause no alarm.
func NoticeFor(start, end time.Time) time.Duration { return min(Notice, end.Sub(start)/4) }

// announced reports whether an expiry is in the future, and close enough for an alarm.
func announced(end, now time.Time) bool { return end.After(now) && end.Sub(now) <= Notice }

// announcement returns the alarm about an announced expiry, without its text. The stage is appended to the subject.
func announcement(kind, subject string, end, now time.Time) Alarm {
	left := end.Sub(now)
	stage := slices.IndexFunc(stages, func(limit time.Duration) bool { return left <= limit })
	a := newAlarm(kind, fmt.Sprintf("%s/%dd", subject, stages[stage]/day), "")
	a.Lapses = end
	if stage > 0 {
		a.Lapses = end.Add(-stages[stage-1])
	}
	if left <= urgent {
		a.Severity = Critical
	}
	return a
}

func within(end, now time.Time) string {
	if left := end.Sub(now); left > day {
		return fmt.Sprintf("within %d days", (left+day-1)/day)
	}
	return "within a day"
}

func listed(names []string) string {
	if more := len(names) - maxNamed; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNamed], ", "), more)
	}
	return strings.Join(names, ", ")
}

// groups collects what expires together, because a license file may have thousands of features.
type groups struct {
	alarms []Alarm
	index  map[string]int // by subject
	names  [][]string
}

// add appends a name to the text of the alarm that has the same subject.
func (g *groups) add(a Alarm, name string) {
	at, known := g.index[a.Subject]
	if !known {
		if g.index == nil {
			g.index = map[string]int{}
		}
		at = len(g.alarms)
		g.index[a.Subject] = at
		g.alarms = append(g.alarms, a)
		g.names = append(g.names, nil)
	}
	g.alarms[at].narrowTo(a)
	g.names[at] = append(g.names[at], name)
}

func (g *groups) list() []Alarm {
	for i, a := range g.alarms {
		a.Text += listed(g.names[i])
		if a.Summary != "" {
			a.Summary += listed(g.names[i])
		}
	}
	return g.alarms
}

// expiringSeats reports the seats that have not been renewed.
func (f *Facts) expiringSeats() (list []Alarm) {
	var all groups
	for _, p := range f.Pools {
		for _, e := range p.Ends {
			a, found := f.seatsEnd(p, e)
			if !found {
				continue
			}
			e.Severity = a.Severity
			switch {
			case p.Draw.GetSuite(): // the suite's own pool has the same dates
			case a.Kind != lease.AlarmGrace:
				all.add(a, seatsOf(p, e))
			case a.Severity == Critical && f.raised(a.Kind, a.Subject): // this raises the severity of the ledger's alarm
				list = append(list, a)
			}
		}
	}
	return append(list, all.list()...)
}

func (f *Facts) seatsEnd(p *pb.PoolStatus, e *pb.PoolEnd) (a Alarm, found bool) {
	end, err := time.Parse(time.RFC3339, e.At)
	graceEnd, _ := time.Parse(time.RFC3339, e.GraceEnd) // zero if there are no grace days
	expired := !end.After(f.Today)
	if err != nil || !expired && !announced(end, f.Today) {
		return a, false
	}
	if expired && graceEnd.After(f.Today) {
		a = newAlarm(lease.AlarmGrace, p.Tenant+"/"+p.Feature, "")
		a.Feature = p.Feature
		a.Variant = p.Terms.GetVariant()
		if graceEnd.Sub(f.Today) <= urgent {
			a.Severity = Critical
		}
		return a, true
	}
	zone, _ := license.ParseZone(e.Tz) // UTC if there is none
	last := lastDay(end, zone)
	subject := p.Tenant + "/" + p.Vendor + "/" + last
	event := "has expired"
	if expired {
		a = newAlarm(LicenseExpired, subject, "")
	} else {
		a = announcement(LicenseEnds, subject, end, f.Today)
		event = "expires " + within(end, f.Today)
	}
	if server := serverOf(p); server != "" {
		a.Subject += "/" + server
		a.Steps[0] = "ask the vendor for a new license, and install it on " + server
		a.Advice = strings.Replace(a.Advice, RenewLicenseAdvice, a.Steps[0], 1)
		event = "on " + server + " " + event
	}
	if expired && f.Removable != nil {
		a.sayHowItEnds(f.Removable[a.Subject], slices.MaxFunc([]time.Time{end, graceEnd}, time.Time.Compare), f.Today)
	}
	a.Tenant = p.Tenant
	a.Feature = p.Feature
	a.Variant = p.Terms.GetVariant()
	a.Vendor = p.Vendor
	a.Version = versionOf(p)
	a.LastDay = last
	a.Text = fmt.Sprintf("a license from vendor %s for tenant %s %s (last valid day %s): ", p.Vendor, p.Tenant, event, last)
	a.Summary = fmt.Sprintf("a license from %s %s (last valid day %s). This affects ", p.Vendor, event, last)
	return a, true
}

// sayHowItEnds completes the alarm about expired seats for a site that does not renew them. Such a site can remove a license
// that has nothing else, but it cannot edit a signed file.
func (a *Alarm) sayHowItEnds(removable string, ended, today time.Time) {
	harmlessFrom := ended.Add(expiredNotice)
	switch {
	case removable != "":
		step := fmt.Sprintf("if the seats are no longer needed, remove the license %q", removable)
		a.Steps = append(a.Steps, step)
		a.Advice += "; " + step + " with seatkeeper license remove"
	case today.Before(harmlessFrom):
		step := "if the seats are no longer needed, wait, because the alarm is only for information from " + harmlessFrom.UTC().Format(time.DateOnly)
		a.Steps = append(a.Steps, step)
		a.Advice += "; " + step
		a.Lapses = harmlessFrom
	default:
		const optional = "no action is needed unless you want these seats again; then "
		a.Steps[0] = optional + a.Steps[0]
		a.Advice = optional + a.Advice
		a.Severity = Info
	}
}

func lastDay(end time.Time, zone int) string {
	return end.Add(-time.Second).In(time.FixedZone("", zone*60)).Format(time.DateOnly)
}

// removableLicenses returns the value of Facts.Removable for the tenants of some pools.
func removableLicenses(ld *lease.Ledger, pools []lease.PoolStatus) map[string]string {
	removable := map[string]string{}
	seen := map[string]bool{}
	valid := func(e lease.Entitlement) bool { return e.Expiry == 0 || e.GraceEnd() > ld.Calendar() }
	for _, p := range pools {
		if len(p.Ends) == 0 || p.Ends[0].At > ld.Calendar() || seen[p.Tenant] {
			continue
		}
		seen[p.Tenant] = true
		for _, x := range ld.Licenses(p.Tenant) {
			if slices.ContainsFunc(x.Entitlements, valid) {
				continue
			}
			for _, e := range x.Entitlements {
				removable[x.Tenant+"/"+x.Vendor+"/"+lastDay(e.Expiry.Time(), e.Zone)] = x.ID
			}
		}
	}
	return removable
}

func seatsOf(p *pb.PoolStatus, e *pb.PoolEnd) string {
	if p.Uncounted {
		return "all seats of " + editionOf(p)
	}
	return fmt.Sprintf("%d of %d seats of %s", e.Seats, max(p.Total, e.Seats), editionOf(p))
}

// dueRenewals reports the renewal dates that an administrator has entered for products.
func (f *Facts) dueRenewals() []Alarm {
	var all groups
	for _, p := range f.Products {
		end := p.Renewal.Time().Add(day)
		if p.Renewal == 0 || p.EndedBefore(lease.DateOf(f.Today)+1) || !announced(end, f.Today) {
			continue
		}
		date := p.Renewal.Time().Format(time.DateOnly)
		a := announcement(RenewalDue, p.Tenant+"/"+p.Vendor+"/"+date, end, f.Today)
		a.Severity = Warning // the date does not stop any program
		a.Tenant = p.Tenant
		a.Text = fmt.Sprintf("products from vendor %s for tenant %s are due for renewal %s (on %s): ", p.Vendor, p.Tenant, within(end, f.Today), date)
		a.Vendor = p.Vendor
		a.Summary = fmt.Sprintf("these products are due for renewal %s (on %s): ", within(end, f.Today), date)
		all.add(a, p.Name)
	}
	return all.list()
}

// DueCertificates returns the certificates, by their use, whose expiry is close enough for an alarm. A node reports only
// these, because the other members do not know their lifetimes.
func DueCertificates(byUse map[string][]*x509.Certificate, now time.Time) map[string][]*x509.Certificate {
	due := map[string][]*x509.Certificate{}
	for use, list := range byUse {
		for _, c := range list {
			if c.NotAfter.Sub(now) <= NoticeFor(c.NotBefore, c.NotAfter) {
				due[use] = append(due[use], c)
			}
		}
	}
	return due
}

// expiringCertificates reports the certificates of all members. Nodes that use the same certificate share an alarm.
func (f *Facts) expiringCertificates() []Alarm {
	var all groups
	for _, c := range f.Certificates {
		if c.End.Sub(f.Now) <= Notice {
			all.add(f.certificateEnd(c), c.Node)
		}
	}
	return all.list()
}

func (f *Facts) certificateEnd(c cluster.CertificateEnd) Alarm {
	date := c.End.UTC().Format(time.DateOnly)
	a := newAlarm(CertificateExpired, c.Use+"/"+date, "")
	event := "expired on " + date
	if c.End.After(f.Now) {
		a = announcement(CertificateEnds, a.Subject, c.End, f.Now)
		event = fmt.Sprintf("expires %s, on %s", within(c.End, f.Now), date)
	}
	name := "the node certificate (tls.cert)"
	switch c.Use {
	case "ca":
		name = "a CA certificate (tls.ca)"
		a.Advice = RotateCAAdvice
		a.Page = "docs/deploy/tls.md#rotate-the-ca"
	case "api":
		name = "the API certificate (tls.api_cert)"
		a.Advice = "get a new certificate from its CA, and replace the files in tls.api_cert and tls.api_key"
		a.Page = "docs/deploy/tls.md#use-a-separate-certificate-for-the-api"
	}
	a.Text = fmt.Sprintf("%s %s; it is used by ", name, event)
	return a
}
