package rpc

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/manage"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// previewSite is an API server whose vendor sells the feature render.
type previewSite struct {
	*api
	t      *testing.T
	signer string
}

func startPreviewSite(t *testing.T) previewSite {
	a, signer, _ := startAPIWithVendorKey(t, true)
	return previewSite{a, t, signer}
}

// file returns the field of a request that has a license with the given lines after its count.
func (s previewSite) file(tenant string, count int, terms string) string {
	if !strings.HasPrefix(terms, "expiry:") {
		terms = "expiry: never\n" + terms
	}
	file, err := license.Sign(fmt.Appendf(nil, "seatkeeper-license/1\nlicense: R\nvendor: acme\ntenant: %s\ncluster: any\nissued: 2020-01-01\n\n"+
		"feature: render\nversion: 1\nserial: r1\ncount: %d\n%s", tenant, count, terms), s.signer)
	if err != nil {
		s.t.Fatal(err)
	}
	return `"file":"` + base64.StdEncoding.EncodeToString(file) + `"`
}

type shownPreview struct {
	Unchanged   bool
	Version     string
	Differences []string
	Impacts     []struct {
		Outcome, Text string
		Count         int
		Named         []struct{ User, Booking string }
	}
}

// send posts a request that must succeed, and returns its preview.
func (s previewSite) send(path, fields string, header ...string) shownPreview {
	s.t.Helper()
	got := s.post(s.t, path, "{"+fields+"}", header...)
	var response struct{ Preview *shownPreview }
	if err := json.Unmarshal([]byte(got.text), &response); err != nil || got.status != http.StatusOK || response.Preview == nil {
		s.t.Fatalf("%s: %d %s", path, got.status, got.text)
	}
	return *response.Preview
}

// look is like send, for a request that must write nothing.
func (s previewSite) look(path, fields string, header ...string) shownPreview {
	s.t.Helper()
	before := s.node.commands()
	p := s.send(path, fields, header...)
	if s.node.commands() != before {
		s.t.Errorf("%s wrote to the log", path)
	}
	return p
}

// affected returns the count and the users of each outcome.
func (p shownPreview) affected() string {
	var parts []string
	for _, impact := range p.Impacts {
		var names []string
		for _, x := range impact.Named {
			names = append(names, x.User+x.Booking)
		}
		slices.Sort(names)
		parts = append(parts, fmt.Sprint(impact.Outcome, " ", impact.Count, " ", names))
	}
	return strings.Join(parts, "; ")
}

func (s previewSite) apply(cmd lease.Command) {
	s.t.Helper()
	applied, err := s.node.Propose(s.t.Context(), cmd)
	if r := applied.Reply.Refusal; err != nil || r != nil && r.Reason != lease.InQueue {
		s.t.Fatal(err, r)
	}
}

func (s previewSite) start(wait time.Duration, users ...string) {
	s.t.Helper()
	for _, user := range users {
		ref := lease.SessionRef{Digest: lease.SecretDigest{1}, Incarnation: 1}
		copy(ref.ID[:], user)
		s.apply(lease.Checkout{Tenant: lease.DefaultTenant, Session: ref, Principal: lease.Principal{User: user, Host: "ws"},
			Items: []lease.Item{{Feature: "render", Count: 1}}, Wait: wait})
	}
}

func wantText(t *testing.T, what, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %q, want %q", what, got, want)
	}
}

func TestPreviewOfALicenseNamesWhoIsAffected(t *testing.T) {
	for terms, outcome := range map[string]string{"": "above_count", "end-at-expiry: yes\n": "loses_seat"} {
		s := startPreviewSite(t)
		s.send("/v1/licenses", s.file("default", 4, terms))
		s.start(0, "ann", "bob", "eve")
		wantText(t, "a larger license", s.look("/v1/licenses/check", s.file("default", 9, terms)).affected(), "")

		smaller := s.look("/v1/licenses/check", s.file("default", 1, terms))
		wantText(t, "a smaller license", smaller.affected(), outcome+" 2 [bob eve]")
		if len(smaller.Differences) != 2 || !strings.Contains(smaller.Differences[0], "count: 4") || !strings.Contains(smaller.Differences[1], "count: 1") {
			t.Errorf("the differences are %q", smaller.Differences)
		}

		s.apply(lease.MakeBooking{Tenant: "default", ID: "job-7", Items: []lease.Item{{Feature: "render", Count: 1}}, For: time.Hour})
		s.start(time.Hour, "gus")
		want := []string{"wait_ends 1 [gus]", "booking_uncovered 1 [job-7]"}
		want = slices.Insert(want, map[string]int{"above_count": 2}[outcome], outcome+" 3 [ann bob eve]")
		wantText(t, "a removal", s.look("/v1/licenses/remove/check", `"id":"R"`).affected(), strings.Join(want, "; "))
	}
}

func TestPreviewOfAPolicyNamesTheBookingsWhoseUserItExcludes(t *testing.T) {
	s := startPreviewSite(t)
	s.send("/v1/licenses", s.file("default", 4, ""))
	for i, user := range []string{"ann", "bob"} {
		s.apply(lease.MakeBooking{Tenant: "default", ID: fmt.Sprint(i), Only: lease.Principal{User: user}, Items: []lease.Item{{Feature: "render", Count: 1}}, For: time.Hour})
	}
	const text = `"text":"exclude:\n  - {feature: render, user: ann}\n"`
	wantText(t, "an exclusion", s.look("/v1/policy/check", text).affected(), "booking_denied 1 [ann0]")

	rule := lease.Rule{Kind: lease.RuleExclude, Feature: "render", Who: lease.Subject{Type: lease.SubjectUser, Name: "ann"}}
	s.apply(lease.ApplyPolicy{Expected: lease.AnyVersion, Policy: lease.Policy{Tenant: "default", Rules: []lease.Rule{rule}}})
	wantText(t, "a larger license", s.look("/v1/licenses/check", s.file("default", 9, "")).affected(), "")
	wantText(t, "a second exclusion", s.look("/v1/policy/check", `"text":"exclude:\n  - {feature: render, user: \"*\"}\n"`).affected(), "booking_denied 1 [bob1]")
}

func TestPreviewNamesOnlyWhatItsCallerMayList(t *testing.T) {
	s := startPreviewSite(t)
	s.send("/v1/licenses", s.file("default", 200, ""))
	for i := range manage.MaxNamed + 5 {
		s.start(0, fmt.Sprint("user", i))
	}
	s.node.createToken(t, access.Token{Role: access.Admin})
	as := func(x access.Token) []string { return []string{"Authorization", "Bearer " + s.node.createToken(t, x)} }

	vendor := s.look("/v1/licenses/remove/check", `"id":"R"`, as(access.Token{Role: access.Vendor, Vendor: "acme"})...)
	wantText(t, "the vendor", vendor.affected(), "above_count 105 []")
	viewer := s.look("/v1/licenses/remove/check", `"id":"R"`, as(access.Token{Role: access.Viewer})...)
	if impact := viewer.Impacts[0]; impact.Count != 105 || len(impact.Named) != manage.MaxNamed || !strings.HasPrefix(impact.Text, "105 running programs") {
		t.Errorf("a viewer gets %+v", impact)
	}
	for _, stranger := range []access.Token{{Role: access.Vendor, Vendor: "other"}, {Role: access.Viewer, Tenant: "lab"}, {Role: access.Client}} {
		if got := s.post(t, "/v1/licenses/remove/check", `{"id":"R","tenant":"default"}`, as(stranger)...); got.status == http.StatusOK {
			t.Errorf("%+v previewed the removal: %s", stranger, got.text)
		}
	}
}

func TestViewerCanPreviewButNotMakeAChange(t *testing.T) {
	s := startPreviewSite(t)
	_, other, _ := license.GenerateKey("other")
	_, third, _ := license.GenerateKey("third")
	const product = `"products":[{"vendor":"acme","name":"Suite","features":["cad"],"price":%d}]`
	s.send("/v1/licenses", s.file("default", 4, ""))
	s.send("/v1/trusted-keys", `"key":"`+other+`"`)
	s.send("/v1/products", fmt.Sprintf(product, 1))
	s.start(0, "ann")
	s.node.createToken(t, access.Token{Role: access.Admin})
	viewer := []string{"Authorization", "Bearer " + s.node.createToken(t, access.Token{Role: access.Viewer})}

	for path, fields := range map[string]string{
		"/v1/licenses":            s.file("default", 5, ""),
		"/v1/licenses/remove":     `"id":"R"`,
		"/v1/policy":              `"policy":{"rules":[{"kind":"soft_limit","feature":"cad","seats":1}]}`,
		"/v1/prices":              `"prices":[{"vendor":"acme","feature":"cad","price":1}]`,
		"/v1/products":            fmt.Sprintf(product, 2),
		"/v1/products/remove":     `"vendor":"acme","name":"Suite"`,
		"/v1/trusted-keys":        `"key":"` + third + `"`,
		"/v1/trusted-keys/remove": `"key":"` + other + `"`,
		"/v1/kill":                `"user":"ann"`,
		"/v1/requeue":             `"user":"ann"`,
	} {
		wantRefusal(t, s.post(t, path, "{"+fields+"}", viewer...), http.StatusForbidden, lease.Forbidden)
		if slices.Contains([]string{"/v1/products", "/v1/trusted-keys", "/v1/kill", "/v1/requeue"}, path) {
			fields += `,"dry_run":true`
		} else {
			path += "/check"
		}
		if p := s.look(path, fields, viewer...); p.Unchanged || len(p.Differences) == 0 {
			t.Errorf("%s shows no difference", path)
		}
	}
	wantRefusal(t, s.post(t, "/v1/tokens/revoke/check", `{"user":"ann"}`, viewer...), http.StatusForbidden, lease.Forbidden)
}

func TestRepeatingAChangeWritesNothing(t *testing.T) {
	s := startPreviewSite(t)
	_, other, _ := license.GenerateKey("other")
	for path, fields := range map[string]string{
		"/v1/licenses":     s.file("default", 4, "") + `,"replace":true`,
		"/v1/policy":       `"policy":{"rules":[{"kind":"soft_limit","feature":"cad","seats":1}]}`,
		"/v1/prices":       `"prices":[{"vendor":"acme","feature":"cad","price":1}],"from":"2026-01-01T00:00:00Z"`,
		"/v1/products":     `"products":[{"vendor":"acme","name":"Suite","features":["cad"],"seats":3,"price":1}]`,
		"/v1/trusted-keys": `"key":"` + other + `"`,
	} {
		if s.send(path, fields).Unchanged || !s.look(path, fields).Unchanged {
			t.Errorf("%s: only the second request should be unchanged", path)
		}
	}
}

func TestInstalledLicenseCanBeAppliedAfterItHasExpired(t *testing.T) {
	a, signer, key := startAPIWithVendorKey(t, true)
	s := previewSite{a, t, signer}
	field := s.file("default", 4, "expiry: 2025-12-31\n")
	wantRefusal(t, s.post(t, "/v1/licenses", "{"+field+"}"), http.StatusForbidden, lease.LicenseExpired)

	file, _ := base64.StdEncoding.DecodeString(strings.Split(field, `"`)[3])
	l, err := license.Verify(file, []string{key})
	if err != nil {
		t.Fatal(err)
	}
	s.apply(lease.InstallLicense{License: l})
	if !s.look("/v1/licenses/check", field).Unchanged || !s.look("/v1/licenses", field).Unchanged {
		t.Error("the installed file differs from itself")
	}
}

func TestChangeIsRefusedIfItsSubjectChangedAfterThePreview(t *testing.T) {
	s := startPreviewSite(t)
	price := func(n int) string { return fmt.Sprintf(`"prices":[{"vendor":"acme","feature":"cad","price":%d}]`, n) }
	product := func(n int) string {
		return fmt.Sprintf(`"products":[{"vendor":"acme","name":"Suite","features":["cad"],"price":%d}]`, n)
	}
	policy := func(n int) string {
		return fmt.Sprintf(`"policy":{"rules":[{"kind":"soft_limit","feature":"cad","seats":%d}]}`, n)
	}
	file := func(n int) string { return s.file("default", n, "") }
	for _, c := range []struct{ path, check, checkOnly, changeOnly, mine, rivalPath, rival string }{
		{"/v1/licenses", "/v1/licenses/check", "", `,"replace":true`, file(1), "/v1/licenses", file(2)},
		{"/v1/licenses/remove", "/v1/licenses/remove/check", "", "", `"id":"R"`, "/v1/licenses", file(3) + `,"replace":true`},
		{"/v1/policy", "/v1/policy/check", "", "", policy(1), "/v1/policy", policy(2)},
		{"/v1/prices", "/v1/prices/check", "", "", price(1), "/v1/prices", price(2)},
		{"/v1/products", "/v1/products", `,"dry_run":true`, "", product(1), "/v1/products", product(2)},
		{"/v1/products/remove", "/v1/products/remove/check", "", "", `"vendor":"acme","name":"Suite"`, "/v1/products", product(3)},
	} {
		request := func() string {
			return fmt.Sprintf(`%s%s,"expected_version":%q`, c.mine, c.changeOnly, s.look(c.check, c.mine+c.checkOnly).Version)
		}
		outdated := request()
		s.send(c.rivalPath, c.rival)
		wantRefusal(t, s.post(t, c.path, "{"+outdated+"}"), http.StatusConflict, lease.StaleRequest)

		current := request()
		s.send("/v1/prices", `"prices":[{"vendor":"acme","feature":"mesh","price":`+fmt.Sprint(len(c.path))+`}]`) // unrelated
		s.send(c.path, current)
	}
}

func TestPreviewOfAPolicyCountsRepeatedRulesAndNoticesTheirOrder(t *testing.T) {
	s := startPreviewSite(t)
	s.send("/v1/licenses", s.file("default", 1, ""))
	const reserve = `{"kind":"reserve","feature":"cad","who_type":"user","who":"ann","seats":2}`
	const limit = `{"kind":"soft_limit","feature":"cad","seats":5}`
	policy := func(rules ...string) string { return `"policy":{"rules":[` + strings.Join(rules, ",") + `]}` }
	s.send("/v1/policy", policy(reserve, limit))

	doubled := s.look("/v1/policy/check", policy(reserve, reserve, limit))
	wantText(t, "a doubled rule", strings.Join(doubled.Differences, "|"), "+ 2 seats of cad are reserved for user ann")
	if p := s.look("/v1/policy/check", policy(limit, reserve)); p.Unchanged || !strings.Contains(p.Differences[0], "another order") {
		t.Errorf("another order gives %+v", p)
	}

	const linger = `{"kind":"linger","feature":"cad","who_type":"%s","who":"a","time_ms":60000}`
	ofUser, ofHost := fmt.Sprintf(linger, "user"), fmt.Sprintf(linger, "host")
	s.send("/v1/policy", policy(ofUser, ofHost, limit))
	if p := s.look("/v1/policy/check", policy(ofHost, reserve, strings.Replace(ofUser, "60000", "120000", 1))); len(p.Differences) != 5 || !strings.Contains(p.Differences[0], `host a" now comes before`) {
		t.Errorf("another order beside other changes gives %q", p.Differences)
	}

	s.start(time.Hour, "ann", "gus", "hal")
	excluded := s.look("/v1/policy/check", policy(`{"kind":"exclude","who_type":"user","who":"gus"}`))
	wantText(t, "an excluded waiter", excluded.affected(), "wait_ends 1 [gus]")
}

func TestPreviewOfAPriceNamesEveryVersionThatLosesIt(t *testing.T) {
	s := startPreviewSite(t)
	second := testLicense()
	second.ID, second.Entitlements = "lic-2", second.Entitlements[:1]
	second.Entitlements[0].Version, second.Entitlements[0].Serial = "2027.0", "s9"
	s.apply(lease.InstallLicense{License: second})
	s.send("/v1/prices", `"prices":[{"vendor":"acme","feature":"cad","price":40}]`)

	got := strings.Join(s.look("/v1/prices/check", `"prices":[{"vendor":"acme","feature":"cad"}]`).Differences, "\n")
	for _, version := range []string{"2026.0", "2027.0"} {
		if !strings.Contains(got, "+ the seats of cad "+version+" from acme have no price") {
			t.Errorf("the preview omits version %s:\n%s", version, got)
		}
	}
}

func TestPreviewOfARevocationNamesThePrograms(t *testing.T) {
	s := startPreviewSite(t)
	s.send("/v1/licenses", s.file("default", 2, ""))
	s.start(time.Hour, "ann", "bob", "gus")
	wantText(t, "kill", s.look("/v1/kill", `"user":"ann","dry_run":true`).affected(), "loses_seat 1 [ann]")
	wantText(t, "kill of a waiter", s.look("/v1/kill", `"user":"gus","dry_run":true`).affected(), "wait_ends 1 [gus]")
	wantText(t, "requeue", s.look("/v1/requeue", `"user":"ann","dry_run":true`).affected(), "requeued 1 [ann]")
	wantText(t, "requeue of a waiter", s.look("/v1/requeue", `"user":"gus","dry_run":true`).affected(), "")
	s.send("/v1/policy", `"policy":{"rules":[{"kind":"min_kill","time_ms":120000}]}`)
	wantText(t, "kill of a protected lease", s.look("/v1/kill", `"user":"ann","dry_run":true`).affected(), "protected 0 []")
	wantText(t, "requeue of a protected lease", s.look("/v1/requeue", `"user":"ann","dry_run":true`).affected(), "protected 0 []")

	first := s.node.createToken(t, access.Token{Role: access.Admin})
	admin := []string{"Authorization", "Bearer " + first}
	s.start(time.Hour, "gus") // enabling authentication has emptied the queue
	for token, want := range map[access.Token]string{
		{Role: access.Client, Tenant: "default", User: "bob"}: "may_lose_seat 1 [bob]",
		{Role: access.Client, Tenant: "default"}:              "may_lose_seat 3 [ann bob gus]",
		{Role: access.Operator, User: "gus"}:                  "may_lose_seat 1 [gus]",
		{Role: access.Client, Tenant: "lab"}:                  "",
		{Role: access.Viewer}:                                 "",
	} {
		id, _, _ := access.Parse(s.node.createToken(t, token))
		wantText(t, fmt.Sprint(token), s.look("/v1/tokens/revoke/check", `"id":"`+id+`"`, admin...).affected(), want)
	}
	id, _, _ := access.Parse(first)
	wantRefusal(t, s.post(t, "/v1/tokens/revoke/check", `{"id":"`+id+`"}`, admin...), http.StatusForbidden, lease.Forbidden, "last")
}

func TestRefusalNamesTheTenantThatHasASerialOnlyToThoseWhoMayListIt(t *testing.T) {
	s := startPreviewSite(t)
	s.send("/v1/licenses", s.file("lab", 1, ""))
	corrected := "{" + s.file("default", 1, "") + "}"
	for _, path := range []string{"/v1/licenses", "/v1/licenses/check"} {
		wantRefusal(t, s.post(t, path, corrected), http.StatusBadRequest, lease.Invalid, "is installed for tenant lab")
	}
	s.node.createToken(t, access.Token{Role: access.Admin})
	manager := s.node.createToken(t, access.Token{Role: access.Manager, Tenant: "default"})
	if got := s.post(t, "/v1/licenses", corrected, "Authorization", "Bearer "+manager); got.status == http.StatusOK || strings.Contains(got.text, "lab") {
		t.Errorf("a manager got %s", got.text)
	}
}

// BenchmarkPreviewOfARemoval measures a preview in which all 100,000 programs lose their seats, and that of a
// tenant with one program beside them.
func BenchmarkPreviewOfARemoval(b *testing.B) {
	const leases = 100_000
	node := newFakeNode(b)
	l := testLicense()
	l.Entitlements[0].Count, l.Entitlements[0].EndAtExpiry = leases, true
	node.ledger.Apply(2, lease.InstallLicense{License: l, Replace: true})
	for i := range leases {
		ref := lease.SessionRef{Digest: lease.SecretDigest{1}, Incarnation: 1}
		copy(ref.ID[:], fmt.Sprint(i))
		node.ledger.Apply(uint64(3+i), lease.Checkout{Session: ref, Principal: lease.Principal{User: fmt.Sprint("user", i%8000), Host: fmt.Sprint("ws", i)},
			Items: []lease.Item{{Feature: "cad", Count: 1}}})
		node.ledger.TakeEvents()
	}
	small := testLicense()
	small.Tenant, small.Vendor = "lab", "other"
	node.ledger.Apply(leases+3, lease.InstallLicense{License: small})
	node.ledger.Apply(leases+4, lease.Checkout{Tenant: "lab", Session: lease.SessionRef{ID: lease.SessionID{0xff}, Digest: lease.SecretDigest{1}, Incarnation: 1},
		Items: []lease.Item{{Feature: "cad", Count: 1}}})
	node.index = leases + 4
	cluster := pb.NewClusterClient(startAPI(b, node, nil).dial(b))
	for tenant, want := range map[string]uint32{"default": leases, "lab": 1} {
		b.Run(tenant, func(b *testing.B) {
			for b.Loop() {
				got, err := cluster.LicenseRemoveCheck(b.Context(), &pb.LicenseRemoveRequest{Tenant: tenant, Id: l.ID})
				if err != nil || got.Preview.Impacts[0].Count != want {
					b.Fatal(got, err)
				}
			}
		})
	}
}
