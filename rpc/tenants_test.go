package rpc

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/admission"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/metrics"
)

func installTenantLicense(t *testing.T, n *fakeNode, tenant string) {
	t.Helper()
	l := testLicense()
	l.ID, l.Tenant = "lic-"+tenant, tenant
	for i := range l.Entitlements {
		l.Entitlements[i].Serial += tenant // serial numbers must be unique
	}
	if r, err := n.Propose(context.Background(), lease.InstallLicense{License: l}); err != nil || r.Reply.Refusal != nil {
		t.Fatal(err, r.Reply.Refusal)
	}
}

// A tenant gets its own share of the request capacity (an admission bucket) if it has a license or an access token. All other
// tenant names share one bucket for unknown tenants.
func TestOnlyKnownTenantsGetTheirOwnShareOfRequestCapacity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeNode(t)
		registry := prometheus.NewRegistry()
		m, err := metrics.NewAPI(registry)
		if err != nil {
			t.Fatal(err)
		}
		s := &Server{cfg: Config{Node: n}, metrics: m, knownTenants: knownTenants{node: n}}
		anybody := auth.Caller{}
		room := func(want, tenant string, who auth.Caller) {
			t.Helper()
			if got := s.bucketFor(tenant, who); got != want {
				t.Errorf("tenant %q has the bucket %q, want %q", tenant, got, want)
			}
		}
		room("default", "default", anybody)
		room(admission.UnknownTenants, "acme", anybody)
		installTenantLicense(t, n, "acme")
		room(admission.UnknownTenants, "acme", anybody) // the cached list of tenants has not been refreshed yet
		time.Sleep(refreshEvery)
		room("acme", "acme", anybody)
		if _, err := n.Propose(t.Context(), lease.RemoveLicense{Tenant: "acme", ID: "lic-acme"}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(knownFor)
		room(admission.UnknownTenants, "acme", anybody)

		room("umbra", "umbra", auth.Caller{Token: &access.Token{Role: access.Client, Tenant: "umbra"}})
		room(admission.UnknownTenants, "umbra", auth.Caller{Token: &access.Token{Role: access.Client}})
		// An operator must be able to install a new tenant's first license, so an operator's request does not share the
		// request limit of unknown tenants.
		room("umbra", "umbra", auth.Caller{Token: &access.Token{Role: access.Operator}})
		bound := access.Token{ID: "0011223344556677", Digest: [32]byte{1}, Role: access.Client, Tenant: "umbra"}
		first := access.Token{ID: "0011223344556678", Digest: [32]byte{2}, Role: access.Admin}
		for _, c := range []lease.Command{fsm.CreateToken{Token: first, First: true}, fsm.CreateToken{Token: bound}} {
			if r, err := n.Propose(t.Context(), c); err != nil || r.Reply.Refusal != nil {
				t.Fatal(err, r.Reply.Refusal)
			}
		}
		time.Sleep(refreshEvery)
		room("umbra", "umbra", anybody)

		looks := n.staleReads
		for i := range 10_000 {
			room(admission.UnknownTenants, fmt.Sprint("x", i), anybody)
		}
		if n.staleReads > looks+1 {
			t.Errorf("10,000 invented names caused %d reads of the ledger", n.staleReads-looks)
		}
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		counted := 0.0
		for _, f := range families {
			if f.GetName() == "seatkeeper_rpc_strangers_total" {
				counted = f.GetMetric()[0].GetCounter().GetValue()
			}
		}
		if counted < 10_000 {
			t.Errorf("the metric counts %v requests of unknown tenants", counted)
		}
	})
}

func TestStatusIsFilteredByTenant(t *testing.T) {
	n := newFakeNode(t)
	l := testLicense()
	l.ID, l.Tenant, l.Entitlements = "west", "acme", l.Entitlements[:1]
	e := &l.Entitlements[0]
	e.Serial, e.Zone, e.Expiry = "west", -480, lease.DateOf(time.Date(2100, 1, 1, 8, 0, 0, 0, time.UTC))
	if r, err := n.Propose(t.Context(), lease.InstallLicense{License: l}); err != nil || r.Reply.Refusal != nil {
		t.Fatal(err, r.Reply.Refusal)
	}
	a := startAPI(t, n, nil)
	a.checkout(t, "cad", "ann")
	a.checkout(t, "cad", "bob")
	for tenant, want := range map[string]float64{"": 2, "default": 2, "acme": 0, "nobody": 0} {
		got := a.get(t, "/v1/status?tenant="+tenant)
		if dig(got.body, "sessions") != want || dig(got.body, "leases") != want {
			t.Errorf("tenant %q has %v sessions and %v leases, want %v", tenant, dig(got.body, "sessions"), dig(got.body, "leases"), want)
		}
	}
	if got := a.get(t, "/v1/status?tenant=acme"); dig(got.body, "pools", 0, "tz") != "-08:00" {
		t.Errorf("the pool lacks the time zone of the license's expiry date: %s", got.text)
	}
}

func TestTenantListReportsLicensesAndUsagePerTenant(t *testing.T) {
	n := newFakeNode(t)
	installTenantLicense(t, n, "acme")
	a := startAPI(t, n, nil)
	a.checkout(t, "cad", "ann")
	for i := range 3 {
		body := fmt.Sprintf(`{"feature":"cad","user":"u","host":"h","tenant":"invented-%d","session_id":"%032x","session_secret":"s","seq":"1"}`, i, i+1)
		wantRefusal(t, a.post(t, "/v1/checkout", body), http.StatusNotFound, lease.NoFeature)
	}
	got := a.get(t, "/v1/tenants")
	if got.status != http.StatusOK {
		t.Fatal(got.text)
	}
	for path, want := range map[string]any{
		"0 name": "acme", "0 known": true, "0 licenses": 1.0, "0 seats": 16.0, "0 in_use": 0.0, "0 sessions": 0.0,
		"1 name": "default", "1 in_use": 1.0, "1 leases": 1.0, "1 sessions": 1.0, "1 pools": 4.0, "1 policy": false,
	} {
		var at int
		var field string
		if _, err := fmt.Sscan(path, &at, &field); err != nil {
			t.Fatal(err)
		}
		if v := dig(got.body, "tenants", at, field); v != want {
			t.Errorf("%s is %v, want %v", path, v, want)
		}
	}
	if v := dig(got.body, "strangers", "sessions_unleased"); v != 3.0 || dig(got.body, "strangers", "tenants") != 3.0 {
		t.Errorf("unknown tenants: %s", got.text)
	}
	if v := dig(got.body, "limits", "in_flight_strangers"); v != float64(admission.DefaultInFlightStrangers) {
		t.Errorf("limits: %s", got.text)
	}

	first := a.get(t, "/v1/tenants?limit=1")
	second := a.get(t, "/v1/tenants?limit=1&after="+first.str(t, "next"))
	if first.str(t, "tenants", 0, "name") != "acme" || second.str(t, "tenants", 0, "name") != "default" || second.str(t, "next") != "" {
		t.Errorf("pages: %s %s", first.text, second.text)
	}
	one := a.get(t, "/v1/tenants?tenant=invented-1")
	if dig(one.body, "tenants", 0, "sessions") != 1.0 || dig(one.body, "tenants", 0, "known") != false || dig(one.body, "strangers") != nil {
		t.Errorf("a single tenant: %s", one.text)
	}
}

func TestTenantListSearchesAndPagesTenantsWithLicensesOrAccessTokens(t *testing.T) {
	n := newFakeNode(t)
	for _, tenant := range []string{"baker", "miller", "sawmill"} {
		installTenantLicense(t, n, tenant)
	}
	admin := n.createToken(t, access.Token{Role: access.Admin})
	for _, tenant := range []string{"Mills", "abel", "miller", "windmill"} {
		n.createToken(t, access.Token{Role: access.Client, Tenant: tenant})
	}
	scoped := n.createToken(t, access.Token{Role: access.Viewer, Tenant: "miller"})
	a := startAPI(t, n, nil)
	for _, c := range []struct{ token, query, want string }{
		{admin, "limit=1", "Mills abel baker default miller sawmill windmill"},
		{admin, "limit=3", "Mills abel baker default miller sawmill windmill"},
		{admin, "limit=2&search=MILL", "Mills miller sawmill windmill"},
		{admin, "search=nobody", ""},
		{scoped, "search=mill", "miller"},
		{scoped, "search=baker", ""},
	} {
		var names []string
		for after, more := "", true; more; more = after != "" {
			page := a.getAs(t, c.token, "/v1/tenants?"+c.query+"&after="+after)
			for _, tenant := range dig(page.body, "tenants").([]any) {
				names = append(names, tenant.(map[string]any)["name"].(string))
			}
			after = page.str(t, "next")
		}
		if got := strings.Join(names, " "); got != c.want {
			t.Errorf("%s lists %q, want %q", c.query, got, c.want)
		}
	}
	if one := a.getAs(t, admin, "/v1/tenants?tenant=miller"); dig(one.body, "tenants", 0, "tokens") != 2.0 {
		t.Errorf("want two access tokens: %s", one.text)
	}
}
