package alarms

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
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
	// maxNamed limits how many features, products, nodes or access tokens one alarm names.
	maxNamed = 10
)

// An expiry is announced when each of these times is left. The subject names the stage, so that each stage has its own
// notification.
var stages = []time.Duration{day, urgent, Notice}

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
	if g.alarms[at].Feature != a.Feature {
		g.alarms[at].Feature = ""
	}
	g.names[at] = append(g.names[at], name)
}

func (g *groups) list() []Alarm {
	for i, a := range g.alarms {
		a.Text += listed(g.names[i])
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
		if graceEnd.Sub(f.Today) <= urgent {
			a.Severity = Critical
		}
		return a, true
	}
	zone, _ := license.ParseZone(e.Tz) // UTC if there is none
	last := end.Add(-time.Second).In(time.FixedZone("", zone*60)).Format(time.DateOnly)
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
		a.Advice = "ask the vendor for a new license, and install it on " + server
		event = "on " + server + " " + event
	}
	a.Tenant = p.Tenant
	a.Feature = p.Feature
	a.Text = fmt.Sprintf("a license from vendor %s for tenant %s %s (last valid day %s): ", p.Vendor, p.Tenant, event, last)
	return a, true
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
		if p.Renewal == 0 || !announced(end, f.Today) {
			continue
		}
		date := p.Renewal.Time().Format(time.DateOnly)
		a := announcement(RenewalDue, p.Tenant+"/"+p.Vendor+"/"+date, end, f.Today)
		a.Severity = Warning // the date does not stop any program
		a.Tenant = p.Tenant
		a.Text = fmt.Sprintf("products from vendor %s for tenant %s are due for renewal %s (on %s): ", p.Vendor, p.Tenant, within(end, f.Today), date)
		all.add(a, p.Name)
	}
	return all.list()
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

// TokenNeedsAttention reports whether an access token expires soon or has expired recently. Tokens that are meant to be
// short-lived do not count.
func TokenNeedsAttention(t *access.Token, today time.Time) bool {
	if t.Expires == 0 || t.Role == access.Join || t.FromSignIn() || t.Expires.Time().Sub(t.Created.Time()) <= day+creationDelay {
		return false
	}
	left := t.Expires.Time().Sub(today)
	return left <= Notice && left > -ExpiredTokenNotice
}

// creationDelay allows for the difference between the clocks that set a token's expiry and its creation time.
const creationDelay = 10 * time.Minute

// expiringTokens returns one alarm for each tenant, and one for the access tokens that have no tenant.
func (f *Facts) expiringTokens() (list []Alarm) {
	byTenant := map[string][]access.Token{}
	for _, t := range f.Tokens {
		if TokenNeedsAttention(&t, f.Today) {
			byTenant[t.Tenant] = append(byTenant[t.Tenant], t)
		}
	}
	for _, tenant := range slices.Sorted(maps.Keys(byTenant)) {
		list = append(list, f.tokensEnd(tenant, byTenant[tenant]))
	}
	return list
}

// tokensEnd returns the alarm about a tenant's access tokens. Its subject follows the next expiry, or else the last one.
func (f *Facts) tokensEnd(tenant string, tokens []access.Token) Alarm {
	slices.SortFunc(tokens, func(a, b access.Token) int {
		return cmp.Or(cmp.Compare(a.Expires, b.Expires), strings.Compare(a.ID, b.ID))
	})
	expired := 0
	for expired < len(tokens) && tokens[expired].Expired(lease.DateOf(f.Today)) {
		expired++
	}
	end := tokens[min(expired, len(tokens)-1)].Expires.Time()
	subject := tenant + "/" + end.Format(time.DateOnly)
	a := newAlarm(TokenEnds, subject+"/expired", "")
	a.Lapses = end.Add(ExpiredTokenNotice)
	var parts []string
	if expired < len(tokens) {
		a = announcement(TokenEnds, subject, end, f.Today)
		parts = append(parts, tokensText(tokens[expired:], tenant, "expires "+within(end, f.Today), "expire soon, the first "+within(end, f.Today)))
	}
	if expired > 0 {
		parts = append(parts, tokensText(tokens[:expired], tenant, "has expired, so its requests are rejected", "have expired, so their requests are rejected"))
	}
	a.Tenant = tenant
	a.Text = strings.Join(parts, "; ")
	return a
}

func tokensText(tokens []access.Token, tenant, ofOne, ofSeveral string) string {
	var names []string
	for _, t := range tokens {
		purpose := ""
		if text := cmp.Or(t.User, t.Description); text != "" {
			purpose = fmt.Sprintf(" for %.40q", text)
		}
		names = append(names, fmt.Sprintf("%s (role %s%s, %s)", t.ID, t.Role, purpose, t.Expires.Time().Format(time.DateOnly)))
	}
	if tenant != "" {
		tenant = " of tenant " + tenant
	}
	if len(tokens) == 1 {
		return fmt.Sprintf("an access token%s %s: %s", tenant, ofOne, names[0])
	}
	return fmt.Sprintf("%d access tokens%s %s: %s", len(tokens), tenant, ofSeveral, listed(names))
}
