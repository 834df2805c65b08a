//go:build linux

package e2e

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/backupfile"
	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/lease/policyfile"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// A realisticSite is the cluster of an imaginary engineering office, on a busy afternoon. Its seats and waiting requests last
// for a day without a program.
type realisticSite struct {
	*testCluster
	// managerToken and userTokens are scoped to the tenant "default". userTokens has a client token for each of realisticUsers.
	managerToken string
	userTokens   map[string]string
	// signerKeys has the private signing key of each vendor.
	signerKeys map[string]string
	// zone is the office's time zone, in which the site started between 14:00 and 15:00. A browser accepts its name.
	zone *time.Location
	// historyDays is the length of the usage history.
	historyDays int
}

var (
	realisticDesigners   = strings.Fields("ann bob carolina devendra elisabeth farid graziella christopher ines maximilian")
	realisticAnalysts    = strings.Fields("kim konstantinos mei nadia abdulrahman priya quinn rosa")
	realisticElectronics = strings.Fields("sven tara uma victor")
	realisticContractors = strings.Fields("wendy jean-baptiste yuki")
	realisticUsers       = slices.Concat(realisticDesigners, realisticAnalysts, realisticElectronics, realisticContractors)
)

// A realisticEntry is a license entry, with its price and its use in the history.
type realisticEntry struct {
	name, version string
	count         int // 0 means uncounted
	// expiresIn is the number of days from today to the last valid day. 0 means that the entry never expires.
	expiresIn int
	// terms holds further lines of the entry.
	terms string
	suite bool
	price float64
	// users make perDay requests for the feature on a working day.
	users  []string
	perDay float64
}

// A realisticLicense is a license file that starts on the day it was issued.
type realisticLicense struct {
	id, vendor string
	ageInDays  int
	entries    []realisticEntry
}

var realisticLicenses = []realisticLicense{
	{"acme-design", "acme", 400, []realisticEntry{
		{name: "cad", version: "2026.0", count: 10, expiresIn: 200, terms: "variant: standard\nborrow: 336h", price: 4200, users: realisticDesigners, perDay: 16},
		{name: "cad", version: "2026.0", count: 1, expiresIn: 200, terms: "variant: premium", price: 7800},
		{name: "cam", version: "11.0", count: 8, expiresIn: 200, price: 2900, users: realisticDesigners, perDay: 3},
		{name: "render", version: "5.0", count: 4, expiresIn: 200, price: 900, users: realisticDesigners, perDay: 3},
		{name: "sheetmetal", version: "2026.0", count: 3, expiresIn: 200, price: 1500, users: realisticDesigners, perDay: 1},
		{name: "piping", version: "2026.0", count: 2, expiresIn: 200, price: 1800, users: realisticDesigners, perDay: 0.5},
		{name: "tolerance", version: "2026.0", count: 2, expiresIn: 200, users: realisticDesigners, perDay: 0.3},
		{name: "acoustics", version: "2026.0", count: 2, expiresIn: 200, price: 3600},
		{name: "additive", version: "2026.0", count: 3, expiresIn: 200, price: 1200},
		{name: "viewer", version: "4.0", count: 40, price: 450, users: realisticUsers, perDay: 12},
		{name: "step_export", version: "4.0", users: realisticDesigners, perDay: 1},
	}},
	// The renewal has a higher version, so the old pool remains without seats during its grace days.
	{"acme-drafting", "acme", 400, []realisticEntry{
		{name: "drafting", version: "2025.0", count: 6, expiresIn: -5, terms: "grace: 14 days", users: realisticDesigners, perDay: 4},
	}},
	{"acme-drafting-renewal", "acme", 4, []realisticEntry{
		{name: "drafting", version: "2026.0", count: 6, expiresIn: 360, price: 1100},
	}},
	{"borealis-analysis", "borealis", 400, []realisticEntry{
		{name: "solver", version: "2026.0", count: 5, expiresIn: 120, price: 9500, users: realisticAnalysts, perDay: 13},
		{name: "fem", version: "2026.0", count: 6, expiresIn: 120, terms: "share: none", price: 5200, users: realisticAnalysts, perDay: 4},
		{name: "thermal", version: "2026.0", count: 4, expiresIn: 120, price: 4100, users: realisticAnalysts, perDay: 2},
		{name: "post", version: "2026.0", count: 8, expiresIn: 120, price: 800, users: realisticAnalysts, perDay: 3},
		{name: "optimizer", version: "2026.0", count: 2, expiresIn: 120, users: realisticAnalysts, perDay: 0.3},
		{name: "aeroelastic", version: "2026.0", count: 1, expiresIn: 120, price: 6900},
		{name: "units", version: "1.0", count: 100, expiresIn: 120, price: 380},
		{name: "cfd", version: "2026.0", expiresIn: 120, terms: "tokens: 20 of units", users: realisticAnalysts, perDay: 4},
		{name: "crash", version: "2026.0", expiresIn: 120, terms: "tokens: 30 of units", users: realisticAnalysts, perDay: 0.5},
		{name: "fatigue", version: "2026.0", expiresIn: 120, terms: "tokens: 10 of units", users: realisticAnalysts, perDay: 0.5},
	}},
	{"borealis-mesh", "borealis", 400, []realisticEntry{
		{name: "mesh", version: "8.0", count: 2, expiresIn: 9, price: 3100, users: realisticAnalysts, perDay: 4},
	}},
	{"corvid-electronics", "corvid", 400, []realisticEntry{
		{name: "pcb", version: "24.0", count: 3, expiresIn: 290, terms: "named-users: yes\nshare: user max 2 total 2", price: 3300, users: realisticElectronics[:3], perDay: 2},
		{name: "schematic", version: "24.0", count: 4, expiresIn: 290, price: 1400, users: realisticElectronics, perDay: 2},
		{name: "router", version: "24.0", count: 2, expiresIn: 290, users: realisticElectronics, perDay: 0.5},
		{name: "signal", version: "24.0", count: 2, expiresIn: 290, users: realisticElectronics, perDay: 0.3},
		{name: "antenna", version: "24.0", count: 1, expiresIn: 290, price: 5400},
	}},
	{"corvid-spice", "corvid", 400, []realisticEntry{
		{name: "spice", version: "17.0", count: 4, expiresIn: 22, price: 2100, users: realisticElectronics, perDay: 2},
	}},
	// This license has expired without a renewal, so its seats last until the end of its grace days.
	{"corvid-harness", "corvid", 400, []realisticEntry{
		{name: "harness", version: "24.0", count: 2, expiresIn: -3, terms: "grace: 14 days", users: realisticElectronics, perDay: 0.3},
	}},
	{"delta-studio", "delta", 400, []realisticEntry{
		{name: "studio", version: "7.0", count: 3, expiresIn: 75, terms: "component: paint\ncomponent: sculpt\ncomponent: texture", suite: true, price: 1900},
		{name: "render", version: "7.0", count: 2, expiresIn: 75, price: 1300},
		{name: "walkthrough", version: "7.0", count: 2, expiresIn: 75, users: realisticContractors, perDay: 0.5},
		{name: "animation", version: "7.0", count: 2, expiresIn: 75, price: 700},
	}},
	{"delta-plot", "delta", 400, []realisticEntry{
		{name: "plot", version: "3.0", count: 5, expiresIn: 27, price: 300, users: realisticUsers, perDay: 2},
	}},
}

var realisticPolicy = fmt.Sprintf(`groups:
  - {name: design, members: [%s]}
  - {name: analysis, members: [%s]}
  - {name: electronics, members: [%s]}
  - {name: contractors, members: [%s]}
reserve:
  - {feature: cam, group: design, seats: 2}
  - {feature: post, group: analysis, seats: 3}
max:
  - {feature: fem, per: user, seats: 2}
exclude:
  - {feature: cam, group: contractors}
# The named users of pcb
include:
  - {feature: pcb, user: sven}
  - {feature: pcb, user: tara}
  - {feature: pcb, user: uma}
`, strings.Join(realisticDesigners, ", "), strings.Join(realisticAnalysts, ", "), strings.Join(realisticElectronics, ", "), strings.Join(realisticContractors, ", "))

// realisticMirrorReport is the status of the third-party license server that the site mirrors. Its parameter is the
// start of the leases.
const realisticMirrorReport = `License server status: 27000@lic1
Users of flow:  (Total of 6 licenses issued;  Total of 2 licenses in use)
  "flow" v12.0, vendor: sigma, expiry: 1-jan-0
    abdulrahman ws-abdulrahman.eng.example.com :0 (v12.0) (lic1/27000 101), start %[1]s
    rosa ws-rosa.eng.example.com :0 (v12.0) (lic1/27000 102), start %[1]s
Users of kinematics:  (Total of 3 licenses issued;  Total of 1 license in use)
  "kinematics" v12.0, vendor: sigma, expiry: 1-jan-0
    christopher ws-christopher.eng.example.com :0 (v12.0) (lic1/27000 201), start %[1]s
`

// A realisticRequest is a checkout request. An empty version, vendor or edition accepts any.
type realisticRequest struct {
	user, host, feature, version string
	count                        int32
	vendor, edition              string
}

// requestedBy returns the request that a user sends from their workstation. It is for one seat, unless it has a count.
func (r realisticRequest) requestedBy(user string) realisticRequest {
	r.user = user
	r.host = realisticPrincipal(user).Host
	r.count = cmp.Or(r.count, 1)
	return r
}

func (r realisticRequest) checkoutRequest() *pb.CheckoutRequest {
	req := &pb.CheckoutRequest{User: r.user, Host: r.host, Project: realisticPrincipal(r.user).Project, Feature: r.feature, Version: r.version, Count: &r.count}
	if r.vendor != "" || r.edition != "" {
		req.Accept = &pb.Accept{Variant: r.edition, Vendors: strings.Fields(r.vendor)}
	}
	return req
}

func realisticPrincipal(user string) lease.Principal {
	projects := []string{"turbine", "pump", "valve"}
	return lease.Principal{User: user, Host: "ws-" + user + ".eng.example.com", Project: projects[max(0, slices.Index(realisticUsers, user))%len(projects)]}
}

// realisticHolders lists the seats in use. The full pools are solver, mesh, the premium edition of cad, and delta's render.
var realisticHolders = []struct {
	request realisticRequest
	users   string
}{
	{realisticRequest{feature: "cad", edition: "premium"}, "ann"},
	{realisticRequest{feature: "cad", edition: "standard"}, "carolina devendra elisabeth farid"},
	{realisticRequest{feature: "solver"}, "kim konstantinos mei nadia abdulrahman"},
	{realisticRequest{feature: "mesh"}, "kim priya"},
	{realisticRequest{feature: "render", vendor: "delta"}, "graziella wendy"},
	{realisticRequest{feature: "render", vendor: "acme"}, "christopher"},
	{realisticRequest{feature: "fem", count: 2}, "konstantinos"},
	{realisticRequest{feature: "thermal"}, "mei nadia"},
	{realisticRequest{feature: "cfd"}, "abdulrahman priya"},
	{realisticRequest{feature: "cam"}, "devendra"},
	{realisticRequest{feature: "drafting"}, "bob elisabeth"},
	{realisticRequest{feature: "pcb"}, "sven tara"},
	{realisticRequest{feature: "spice"}, "uma"},
	{realisticRequest{feature: "paint"}, "yuki"},
	{realisticRequest{feature: "viewer"}, "ann bob quinn victor jean-baptiste"},
}

// realisticBorrowers have each borrowed a seat of the standard edition of cad for a week.
var realisticBorrowers = []string{"ines", "maximilian"}

var realisticWaiters = []realisticRequest{
	realisticRequest{feature: "solver"}.requestedBy("quinn"),
	realisticRequest{feature: "solver"}.requestedBy("priya"),
	realisticRequest{feature: "mesh"}.requestedBy("nadia"),
}

// A realisticDenial is a request that was denied when the site started, and is denied again if it is repeated.
type realisticDenial struct {
	kind string
	realisticRequest
	reason lease.Reason
}

// realisticDenials has one denial of each kind, and each is the newest denial of a different user. The requests for an edition,
// a vendor, a version and a count would be granted without that field.
var realisticDenials = []realisticDenial{
	{"no seats", realisticRequest{feature: "solver"}.requestedBy("rosa"), lease.NoSeats},
	{"edition", realisticRequest{feature: "cad", edition: "premium"}.requestedBy("bob"), lease.NoSeats},
	{"vendor", realisticRequest{feature: "render", vendor: "delta"}.requestedBy("carolina"), lease.NoSeats},
	{"version", realisticRequest{feature: "cad", version: "2027.0"}.requestedBy("christopher"), lease.BadVersion},
	{"count", realisticRequest{feature: "thermal", count: 3}.requestedBy("kim"), lease.NoSeats},
	{"exclude rule", realisticRequest{feature: "cam"}.requestedBy("jean-baptiste"), lease.Excluded},
	{"max rule", realisticRequest{feature: "fem"}.requestedBy("konstantinos"), lease.MaxReached},
	{"not a named user", realisticRequest{feature: "pcb"}.requestedBy("victor"), lease.NotIncluded},
}

// startRealisticSite starts a cluster with TLS and access tokens, and gives it the licenses, users and usage of the office.
func startRealisticSite(t *testing.T, options ...clusterOption) *realisticSite {
	t.Helper()
	s := startEmptySite(t, options...)
	licenses := s.installLicenses(t, realisticLicenses)
	s.mustSucceed(t, "policy", "apply", writeTempFile(t, "policy.yaml", realisticPolicy))
	s.setPrices(t)
	s.createTokens(t)
	s.startMirror(t)
	s.loadHistory(t, licenses, realisticPolicy, s.workloads)
	s.requestSeats(t)
	s.waitForReports(t)
	return s
}

func startEmptySite(t *testing.T, options ...clusterOption) *realisticSite {
	t.Helper()
	s := &realisticSite{testCluster: startCluster(t, options...), zone: afternoonZone(time.Now()), historyDays: 365}
	if build, ok := debug.ReadBuildInfo(); ok && slices.Contains(build.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		s.historyDays = 28 // a year takes many minutes under the race detector, and a recommendation needs 21 days
	}
	return s
}

// afternoonZone returns the time zone in which a time is between 14:00 and 15:00.
func afternoonZone(now time.Time) *time.Location {
	hoursWest := (now.UTC().Hour()+22)%24 - 12
	return time.FixedZone(fmt.Sprintf("Etc/GMT%+d", hoursWest), -hoursWest*3600)
}

// document returns the unsigned text of the license.
func (l realisticLicense) document(today time.Time) []byte {
	day := func(offset int) string { return today.UTC().AddDate(0, 0, offset).Format(time.DateOnly) }
	text := fmt.Appendf(nil, "seatkeeper-license/1\nlicense: %s\nvendor: %s\ntenant: default\ncluster: any\nissued: %s\n", l.id, l.vendor, day(-l.ageInDays))
	for i, e := range l.entries {
		kind, count, expiry := "feature", "uncounted", "never"
		if e.suite {
			kind = "suite"
		}
		if e.count > 0 {
			count = fmt.Sprint(e.count)
		}
		if e.expiresIn != 0 {
			expiry = day(e.expiresIn)
		}
		text = fmt.Appendf(text, "\n%s: %s\nversion: %s\ncount: %s\nstart: %s\nexpiry: %s\n", kind, e.name, e.version, count, day(-l.ageInDays), expiry)
		text = fmt.Appendf(text, "serial: %s-%d\nprofile: lifespan 24h grace 2m\n%s\n", l.id, i+1, e.terms)
	}
	return text
}

// installLicenses signs and installs the licenses, and returns them.
func (s *realisticSite) installLicenses(t *testing.T, list []realisticLicense) (licenses []lease.License) {
	t.Helper()
	s.signerKeys = map[string]string{}
	today := time.Now()
	for _, l := range list {
		var flags []string
		if s.signerKeys[l.vendor] == "" {
			keys := newKeyPair(t, l.vendor)
			s.signerKeys[l.vendor] = string(readAll(t, keys.signerFile))
			flags = []string{"--trust", keys.public}
		}
		signed, err := license.Sign(l.document(today), s.signerKeys[l.vendor])
		if err != nil {
			t.Fatalf("%s: %v", l.id, err)
		}
		s.applyLicenseFile(t, append(flags, writeTempFile(t, l.id+".lic", string(signed)))...)
		parsed, err := license.Parse(l.document(today))
		if err != nil {
			t.Fatalf("%s: %v", l.id, err)
		}
		licenses = append(licenses, parsed)
	}
	return licenses
}

func (s *realisticSite) setPrices(t *testing.T) {
	t.Helper()
	req := &pb.PriceSetRequest{}
	for _, l := range realisticLicenses {
		for _, e := range l.entries {
			if e.price > 0 {
				req.Prices = append(req.Prices, &pb.Price{Vendor: l.vendor, Feature: e.name, Variant: e.edition(), Price: &e.price})
			}
		}
	}
	eventually(t, "the prices", func() error {
		_, err := pb.NewPricesClient(s.conn.Client).PriceSet(t.Context(), req)
		return err
	})
}

func (e realisticEntry) edition() string {
	for line := range strings.SplitSeq(e.terms, "\n") {
		if edition, ok := strings.CutPrefix(line, "variant: "); ok {
			return edition
		}
	}
	return ""
}

func (s *realisticSite) createTokens(t *testing.T) {
	t.Helper()
	s.managerToken = s.newToken(t, "--role", "manager", "--tenant", "default")
	s.userTokens = map[string]string{}
	for _, user := range realisticUsers {
		s.userTokens[user] = s.newToken(t, "--role", "client", "--tenant", "default", "--user", user, "--description", "connection string")
	}
}

func (s *realisticSite) startMirror(t *testing.T) {
	t.Helper()
	report := fmt.Sprintf(realisticMirrorReport, time.Now().Add(-95*time.Minute).Format("Mon 1/2 15:04"))
	settings := fmt.Sprintf("mirror: {name: lic1, command: [cat, %q]}", writeTempFile(t, "lmstat.txt", report))
	start(t, environment(s.envWithRole(t, "mirror")), "mirror", "--config", writeTempFile(t, "mirror.yaml", settings))
	s.waitInUse(t, "flow", 2)
	s.waitInUse(t, "kinematics", 1)
}

// workloads returns the requests of the history that ends at a time.
func (s *realisticSite) workloads(until time.Time) (workloads []simulated.Workload) {
	add := func(feature string, users []string, perDay float64) {
		office := simulated.OfficeHours(perDay, s.zone)
		w := simulated.Workload{Feature: feature, Length: 100 * time.Minute, Retries: 2}
		w.Rate = func(at time.Time) float64 {
			season := 1 + 0.2*math.Cos(4*math.Pi*until.Sub(at).Hours()/(365*24))
			// The last three days are always working days, so that the charts of recent use are never empty.
			if until.Sub(at) < 72*time.Hour {
				at = at.AddDate(0, 0, int(time.Wednesday-at.In(s.zone).Weekday()))
			}
			return office(at) * season
		}
		for _, user := range users {
			w.Clients = append(w.Clients, realisticPrincipal(user))
		}
		workloads = append(workloads, w)
	}
	for _, l := range realisticLicenses {
		for _, e := range l.entries {
			if e.perDay > 0 {
				add(e.name, e.users, e.perDay)
			}
		}
	}
	add("paint", realisticContractors, 1)
	add("sculpt", realisticContractors, 0.5)
	return workloads
}

// loadHistory simulates the office's usage until the start of the cluster, and adds it to the cluster's history.
func (s *realisticSite) loadHistory(t *testing.T, licenses []lease.License, rules string, workloads func(until time.Time) []simulated.Workload) {
	t.Helper()
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal("cannot load the history: ", err)
		}
	}
	// A report of all time begins when the cluster started.
	report, err := s.conn.History.Renewal(ctx, &pb.RenewalRequest{From: time.Unix(1, 0).Format(time.RFC3339)})
	must(err)
	started, err := time.Parse(time.RFC3339, report.From)
	must(err)
	until := started.Add(time.Second)
	clusterID := s.status(t).ClusterId
	office := simulated.NewSite(clusterID, until.AddDate(0, 0, -s.historyDays))
	store := office.Open(history.Config{Dir: t.TempDir()})
	defer store.Close()
	for _, l := range licenses {
		if refusal := office.Install(l); refusal != nil {
			t.Fatal(refusal)
		}
	}
	policy, err := policyfile.Read("policy.yaml", []byte("tenant: default\n"+rules))
	must(err)
	if refusal := office.Apply(lease.ApplyPolicy{Policy: policy.Policy, Expected: lease.AnyVersion}).Refusal; refusal != nil {
		t.Fatal(refusal)
	}
	must(office.Run(ctx, until, 1, workloads(until)))
	must(store.Maintain(ctx))
	must(store.NewImport().Add(ctx, &history.Chunk{ClusterId: clusterID, SampleUntil: until.UnixMilli()}))
	source, err := backupfile.OfHistory(ctx, store, 0)
	must(err)
	var backup bytes.Buffer
	must(source.Write(ctx, &backup))
	must(source.HistoryError())
	eventually(t, "the upload of the history", func() error { return s.conn.Client.RestoreHistory(ctx, bytes.NewReader(backup.Bytes())) })
}

// requestSeats sends the requests that hold, borrow or wait for seats, and then those that are denied.
func (s *realisticSite) requestSeats(t *testing.T) {
	t.Helper()
	send := func(req *pb.CheckoutRequest, want lease.Reason) {
		t.Helper()
		err := s.tryCheckout(t.Context(), req)
		if (err == nil) != (want == "") || err != nil && client.ReasonOf(err) != want {
			t.Fatalf("checkout {%v}: %v, want the reason %q", req, err, want)
		}
	}
	for _, h := range realisticHolders {
		for user := range strings.FieldsSeq(h.users) {
			send(h.request.requestedBy(user).checkoutRequest(), "")
		}
	}
	for _, user := range realisticBorrowers {
		req := &pb.BorrowRequest{Feature: "cad", Count: 1, Accept: &pb.Accept{Variant: "standard"}, User: user, Host: "laptop-" + user + ".eng.example.com",
			Project: realisticPrincipal(user).Project, TermMs: uint64(7 * 24 * time.Hour / time.Millisecond)}
		if _, err := pb.NewBorrowingClient(s.clientConn.Client).Borrow(t.Context(), req); err != nil {
			t.Fatal(err)
		}
	}
	for _, r := range realisticWaiters {
		req := r.checkoutRequest()
		req.QueueMs = uint32(24 * time.Hour / time.Millisecond)
		send(req, lease.InQueue)
	}
	for _, d := range realisticDenials {
		send(d.checkoutRequest(), d.reason)
	}
}

// waitForReports waits until the reports of every node have the whole history and the last denial.
func (s *realisticSite) waitForReports(t *testing.T) {
	t.Helper()
	last := realisticDenials[len(realisticDenials)-1]
	isMissing := func(g *pb.HistoryGap) bool { return g.Reason != string(history.Outage) }
	for _, n := range s.Nodes {
		conn := s.dial(t, s.adminToken, n)
		defer conn.Close()
		eventually(t, "the history on "+n.Name, func() error {
			usage, err := conn.Cluster.Usage(t.Context(), &pb.UsageRequest{PageSize: 1})
			if err != nil {
				return err
			}
			denials, err := conn.History.Denials(t.Context(), &pb.DenialsRequest{PageSize: 1})
			if err != nil {
				return err
			}
			gaps := slices.Concat(usage.Coverage.GetGaps(), denials.Coverage.GetGaps())
			if usage.Coverage.GetSampleUntil() == "" || slices.ContainsFunc(gaps, isMissing) {
				return errors.New("the node is still fetching it")
			}
			if len(denials.Denials) == 0 || denials.Denials[0].User != last.user {
				return fmt.Errorf("the newest denial is %v", denials.Denials)
			}
			return nil
		})
	}
}
