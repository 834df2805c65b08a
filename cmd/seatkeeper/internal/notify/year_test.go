package notify

import (
	"crypto/x509"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/alarms"
)

const (
	week = 7 * day
	year = 365 * day
	// renewalLead is how early a well-run site replaces licenses and shared tokens. The notice starts before that.
	renewalLead = 4 * week
	diskBytes   = 8_000_000_000
)

// A site plays the people and the automation around a cluster, hour by hour.
type site struct {
	*world
	rand  *rand.Rand
	start time.Time
	// neglect names the one duty that is never done. The harm is when that neglect first stops a program.
	neglect string
	harm    time.Time

	tenants      []*tenant
	certificates map[string][]*x509.Certificate
	freeBytes    uint64
	filling      bool
	// renewals has the times of the renewals by the alarm's kind and tenant.
	renewals map[[2]string][]time.Time
}

type tenant struct {
	name       string
	licenseEnd time.Time
	shared     access.Token
	people     []access.Token
	seat       *lease.SessionRef
}

func manualExample(t *testing.T, pattern string) string {
	t.Helper()
	page, err := os.ReadFile("../../../../docs/operate/notifications.md")
	match := regexp.MustCompile(pattern).FindSubmatch(page)
	if match == nil {
		t.Fatalf("the manual has no example that matches %s (%v)", pattern, err)
	}
	return string(match[1])
}

// hostingSettings returns the settings of the hosting page.
func hostingSettings(t *testing.T) *config.Config {
	t.Helper()
	page, err := os.ReadFile("../../../../docs/integrate/hosting.md")
	match := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindSubmatch(page)
	if match == nil {
		t.Fatalf("the hosting page has no settings (%v)", err)
	}
	l, err := config.Load(writeFile(t, string(match[1])), os.LookupEnv, nil)
	if err != nil {
		t.Fatal(err)
	}
	return &l.Config
}

// playYear plays a site with the manual's settings. If it has several tenants, it hides the nodes' alarms from them.
func playYear(t *testing.T, tenants, people int, neglect string, check func(*site)) {
	hook := mustLoad(t, "%s, resolved: true", manualExample(t, `notify: \{(url: .*)\}`))
	playYearWith(t, hook, config.Access{HideNodeAlarms: tenants > 1}, tenants, people, neglect, func(*site) {}, check)
}

// playYearWith also calls hourly, for further events.
func playYearWith(t *testing.T, hook config.Notify, rules config.Access, tenants, people int, neglect string, hourly, check func(*site)) {
	inWorld(t, func(w *world) {
		w.hook = hook
		w.access = rules
		s := &site{world: w, rand: rand.New(rand.NewPCG(uint64(tenants), uint64(people))), start: time.Now(), neglect: neglect,
			certificates: map[string][]*x509.Certificate{}, freeBytes: diskBytes * 7 / 10, renewals: map[[2]string][]time.Time{}}
		s.issue(access.Token{Role: access.Admin}, 0)
		for i := range tenants {
			s.addTenant(fmt.Sprint("tenant", i), people)
		}
		for time.Since(s.start) < year {
			for _, x := range s.tenants {
				s.renewLicense(x)
				s.replaceTokens(x)
				s.work(x)
			}
			hourly(s)
			s.renewCertificates()
			s.useDisk()
			w.pass(time.Hour, time.Hour)
		}
		check(s)
	})
}

// between returns a random number of whole hours.
func (s *site) between(least, most time.Duration) time.Duration {
	return least + time.Duration(s.rand.Int64N(int64((most-least)/time.Hour)))*time.Hour
}

func (s *site) issue(x access.Token, life time.Duration) access.Token {
	s.index++
	x.ID = fmt.Sprintf("%016x", s.index)
	x.Digest = access.Digest{1}
	x.Created = lease.DateOf(time.Now())
	if life > 0 {
		x.Expires = lease.DateOf(time.Now().Add(life))
	}
	table, refusal := s.tokens.Create(x, s.tokens == nil, x.Created)
	if refusal != nil {
		s.t.Fatal(refusal)
	}
	s.tokens = table
	return x
}

func (s *site) revoke(x access.Token) {
	table, refusal := s.tokens.Revoke(x.ID, lease.DateOf(time.Now()))
	if refusal != nil {
		s.t.Fatal(refusal)
	}
	s.tokens = table
}

func (s *site) sell(x *tenant, lines ...lease.Entitlement) {
	for i := range lines {
		lines[i].Version = "1"
		lines[i].Count = 1
		lines[i].Serial = fmt.Sprint(s.index, "-", i)
		lines[i].Profile = lease.DefaultProfile
	}
	s.apply(lease.InstallLicense{License: lease.License{ID: fmt.Sprint("L", s.index), Vendor: "acme", Tenant: x.name, Entitlements: lines}})
}

func (s *site) addTenant(name string, people int) {
	x := &tenant{name: name, licenseEnd: time.Now().Add(s.between(60*day, 330*day))}
	s.sell(x, lease.Entitlement{Feature: "cad", Expiry: lease.DateOf(x.licenseEnd)})
	s.sell(x, lease.Entitlement{Feature: "viewer"}, lease.Entitlement{Feature: "trial", Expiry: lease.DateOf(time.Now().Add(-180 * day))})
	x.shared = s.issue(access.Token{Role: access.Client, Tenant: name, Description: "all workstations"}, s.between(200*day, 350*day))
	for range people {
		x.people = append(x.people, s.hire(x))
	}
	s.tenants = append(s.tenants, x)
}

func (s *site) hire(x *tenant) access.Token {
	return s.issue(access.Token{Role: access.Client, Tenant: x.name, User: fmt.Sprint("user", s.index)}, []time.Duration{30 * day, 90 * day, year}[s.rand.IntN(3)])
}

// does reports whether a duty is done. If it is neglected, the harm follows at the given time.
func (s *site) does(duty string, harm time.Time) bool {
	if duty == s.neglect && s.harm.IsZero() {
		s.harm = harm
	}
	return duty != s.neglect
}

func (s *site) renewed(kind string, x *tenant) {
	s.renewals[[2]string{kind, x.name}] = append(s.renewals[[2]string{kind, x.name}], time.Now())
}

func (s *site) renewLicense(x *tenant) {
	if time.Until(x.licenseEnd) <= renewalLead && s.does("license of "+x.name, x.licenseEnd) {
		s.sell(x, lease.Entitlement{Feature: "cad", Start: lease.DateOf(x.licenseEnd), Expiry: lease.DateOf(x.licenseEnd.Add(year))})
		x.licenseEnd = x.licenseEnd.Add(year)
		s.renewed(alarms.LicenseEnds, x)
	}
}

// replaceTokens gives each person a new token when a third of the old one's lifetime is left, and lets the old one expire.
// A person stays for about a year.
func (s *site) replaceTokens(x *tenant) {
	if end := x.shared.Expires.Time(); time.Until(end) <= renewalLead && s.does("shared token of "+x.name, end) {
		s.revoke(x.shared)
		x.shared = s.issue(x.shared, year)
		s.renewed(alarms.TokenEnds, x)
	}
	for i, token := range x.people {
		life := token.Expires.Time().Sub(token.Created.Time())
		switch {
		case s.rand.IntN(int(year/time.Hour)) == 0:
			for _, owned := range s.tokens.List() {
				if owned.User == token.User {
					s.revoke(owned)
				}
			}
			x.people[i] = s.hire(x)
		case time.Until(token.Expires.Time()) <= life/3:
			x.people[i] = s.issue(token, life)
		}
	}
}

// work fills the tenant's only seat for a few hours on most days.
func (s *site) work(x *tenant) {
	switch {
	case x.seat != nil && s.rand.IntN(4) == 0:
		x.seat.Seq++
		s.apply(lease.CheckIn{Session: *x.seat, Close: true})
		x.seat = nil
	case x.seat == nil && s.rand.IntN(24) == 0 && time.Until(x.licenseEnd) > week:
		x.seat = new(s.takeSeat(x.name))
	}
}

// certificateLifetimes has a certificate from an internal CA, and one from a public CA.
var certificateLifetimes = map[string]time.Duration{"node": 3 * day, "api": 90 * day}

// renewCertificates renews each certificate when a third of its lifetime is left, as ACME clients do.
func (s *site) renewCertificates() {
	for use, life := range certificateLifetimes {
		old := s.certificates[use]
		if old == nil || time.Until(old[0].NotAfter) <= life/3 && (time.Since(s.start) < year/3 || s.does(use+" certificate", old[0].NotAfter)) {
			s.certificates[use] = []*x509.Certificate{{NotBefore: time.Now(), NotAfter: time.Now().Add(life)}}
		}
	}
	s.world.certificates = nil
	for use, due := range alarms.DueCertificates(s.certificates, time.Now()) {
		s.world.certificates = append(s.world.certificates, cluster.CertificateEnd{Node: "a", Use: use, End: due[0].NotAfter})
	}
}

func (s *site) useDisk() {
	low := config.Default().Disk.Low()
	if s.neglect == "disk" && s.harm.IsZero() {
		s.freeBytes -= diskBytes / 100 / 24
		if low.Lacks(s.freeBytes, diskBytes) {
			s.harm = time.Now()
		}
	}
	s.filling = low.Filling(s.filling, s.freeBytes, diskBytes)
	s.alarms = nil
	if s.filling {
		s.alarms = []lease.Alarm{{Kind: cluster.FaultDiskFilling, Subject: "a", Text: "its disk is filling up"}}
	}
}

// checkQuiet verifies that each notification is about something that was renewed afterward, and is resolved by that renewal.
func (s *site) checkQuiet() {
	problems := 0
	for _, n := range s.delivered {
		if n.Resolves != "" {
			continue
		}
		problems++
		renewals := s.renewals[[2]string{n.Kind, n.Tenant}]
		next := slices.IndexFunc(renewals, n.Time.Before)
		resolution := slices.IndexFunc(s.delivered, func(r Notice) bool { return r.Resolves == n.ID })
		if next < 0 || resolution < 0 || s.delivered[resolution].Time.Sub(renewals[next]).Abs() > 3*time.Hour {
			s.t.Fatalf("no renewal clears %+v", n)
		}
	}
	want := len(s.renewals)
	if s.access.HideNodeAlarms {
		want = len(s.tenants) // only their licenses
	}
	if problems != want {
		s.t.Errorf("%d notifications, want %d", problems, want)
	}
}

func TestWellRunSiteIsNotifiedOnlyOfRenewalsForAYear(t *testing.T) {
	t.Parallel()
	playYear(t, 1, 25, "", (*site).checkQuiet)
}

// shop plays the customers whom a hosting vendor has besides those with yearly licenses.
type shop struct {
	// paidUntil has the monthly subscribers.
	paidUntil map[string]time.Time
	trials    int
	payments  int
}

// issueOrder installs a customer's only license, or replaces it.
func (s *site) issueOrder(customer string, end time.Time) {
	line := lease.Entitlement{Feature: "cad", Version: "1", Count: 1, Serial: customer, Expiry: lease.DateOf(end), Profile: lease.DefaultProfile}
	s.apply(lease.InstallLicense{Replace: true, License: lease.License{ID: customer, Vendor: "acme", Tenant: customer, Entitlements: []lease.Entitlement{line}}})
}

// trade starts a trial every two weeks, which nobody buys or revokes. Subscribers pay in the last hours of their month.
func (p *shop) trade(s *site) {
	if time.Since(s.start) >= time.Duration(p.trials)*2*week {
		p.trials++
		s.issueOrder(fmt.Sprint("trial", p.trials), time.Now().Add(30*day))
	}
	for _, customer := range []string{"monthly1", "monthly2", "monthly3"} {
		if time.Until(p.paidUntil[customer]) <= 2*time.Hour {
			p.payments++
			p.paidUntil[customer] = time.Now().Add(s.between(28*day, 31*day))
			s.issueOrder(customer, p.paidUntil[customer])
		}
	}
}

func TestHostingVendorIsNotNotifiedOfItsCustomersForAYear(t *testing.T) {
	t.Parallel()
	page := hostingSettings(t)
	page.Notify.URL = "set"
	p := &shop{paidUntil: map[string]time.Time{}}
	playYearWith(t, page.Notify, page.Access, 20, 2, "", p.trade, func(s *site) {
		if len(s.delivered) > 0 {
			s.t.Fatalf("%d notifications, such as %+v", len(s.delivered), s.delivered[0])
		}
		expired := slices.DeleteFunc(alarms.Source{Node: node{s.world, "a"}}.Facts(alarms.Read(s.ledger, alarms.Scope{})).List(),
			func(a alarms.Alarm) bool { return !strings.HasPrefix(a.Tenant, "trial") })
		if len(expired) == 0 || p.payments < 3*12 {
			s.t.Errorf("the year ends with %d alarms about trials, after %d payments", len(expired), p.payments)
		}
		s.alarms = []lease.Alarm{{Kind: cluster.FaultDiskFilling, Subject: "a", Text: "its disk is filling up"}}
		s.expect(time.Hour, "its disk is filling up")
	})
}

func TestSiteWithSeveralTenantsIsNotifiedOnlyOfRenewalsForAYear(t *testing.T) {
	t.Parallel()
	playYear(t, 5, 2, "", (*site).checkQuiet)
}

func TestEachNeglectIsNotifiedWellBeforeItsHarm(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		neglect, kind, words string
		tenants              int
		lead                 time.Duration
	}{
		{"license of tenant0", alarms.LicenseEnds, "tenant0", 1, week},
		{"license of tenant3", alarms.LicenseEnds, "tenant3", 5, week},
		{"shared token of tenant0", alarms.TokenEnds, "all workstations", 1, week},
		{"api certificate", alarms.CertificateEnds, "tls.api_cert", 1, certificateLifetimes["api"] / 5},
		{"node certificate", alarms.CertificateEnds, "tls.cert", 1, certificateLifetimes["node"] / 5},
		{"disk", cluster.FaultDiskFilling, "disk", 1, week},
	} {
		t.Run(c.neglect, func(t *testing.T) {
			t.Parallel()
			playYear(t, c.tenants, 25/c.tenants, c.neglect, func(s *site) {
				first := slices.IndexFunc(s.delivered, func(n Notice) bool { return n.Kind == c.kind && strings.Contains(n.Text, c.words) })
				if first < 0 || s.harm.Sub(s.delivered[first].Time) < c.lead {
					s.t.Fatalf("the harm comes at %v, after these notifications: %+v", s.harm, s.delivered)
				}
				if slices.ContainsFunc(s.delivered, func(n Notice) bool { return n.Resolves == s.delivered[first].ID }) {
					s.t.Errorf("%+v was resolved, although nothing was done", s.delivered[first])
				}
			})
		})
	}
}
