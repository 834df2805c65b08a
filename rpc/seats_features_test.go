package rpc

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

func licenseWith(id, vendor, tenant string, features ...string) lease.InstallLicense {
	l := lease.License{ID: id, Vendor: vendor, Tenant: tenant}
	for _, name := range features {
		l.Entitlements = append(l.Entitlements, lease.Entitlement{Feature: name, Version: "1", Count: 1, Serial: id + name, Profile: lease.DefaultProfile})
	}
	return lease.InstallLicense{License: l}
}

func TestPreviewWithoutAFeatureListsTheFeaturesOfTheCaller(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	applyTo(t, a.node, licenseWith("z", "zeta", lease.DefaultTenant, "cad", "zip"))
	applyTo(t, a.node, licenseWith("l", "acme", "lab", "secret"))
	applyTo(t, a.node, lease.ApplyPolicy{Policy: lease.Policy{Tenant: lease.DefaultTenant,
		Rules: []lease.Rule{{Kind: lease.RuleExclude, Feature: "solver", Who: lease.Subject{Type: lease.SubjectUser, Name: "eve"}}}}})
	a.checkout(t, "mesh", "bob")
	admin := "Bearer " + a.post(t, "/v1/acl/bootstrap", "{}").str(t, "secret")
	tokenOf := func(scope string) string {
		return "Bearer " + a.post(t, "/v1/tokens", `{"role":"client",`+scope+"}", "Authorization", admin).str(t, "secret")
	}
	eve := tokenOf(`"tenant":"default","user":"eve"`)
	for _, c := range []struct{ token, body, want string }{
		{eve, `{}`, "cad:true: mesh:false:no_seats old:false:license_expired solver:false:excluded zip:true:"},
		{eve, `{"accept":{"vendors":["zeta"]}}`, "cad:true: zip:true:"},
		{admin, `{"user":"ann","accept":{"vendors":["acme"]}}`, "cad:true: mesh:false:no_seats old:false:license_expired solver:true:"},
		{tokenOf(`"tenant":"lab"`), `{}`, "secret:true:"},
		{tokenOf(`"tenant":"new"`), `{}`, ""},
	} {
		got := a.post(t, "/v1/preview", c.body, "Authorization", c.token)
		items, _ := got.body["items"].([]any)
		var list []string
		for _, item := range items {
			list = append(list, fmt.Sprint(dig(item, "feature"), ":", dig(item, "granted"), ":", dig(item, "reason")))
		}
		if got.status != http.StatusOK || strings.Join(list, " ") != c.want || got.body["granted"] != false {
			t.Errorf("%s: %s, want %s", c.body, got.text, c.want)
		}
	}
	wantRefusal(t, a.post(t, "/v1/preview", `{"tenant":"lab"}`, "Authorization", eve), http.StatusForbidden, lease.Forbidden)
	wantRefusal(t, a.post(t, "/v1/preview", `{"count":2}`, "Authorization", eve), http.StatusBadRequest, lease.Invalid, "feature is missing")
}

func TestListOfFeaturesIsLimited(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	for i := range maxListedFeatures / 1000 {
		var names []string
		for n := range 1000 {
			names = append(names, fmt.Sprint("f", i, "-", n))
		}
		applyTo(t, a.node, licenseWith(fmt.Sprint("z", i), "zeta", lease.DefaultTenant, names...))
	}
	wantRefusal(t, a.post(t, "/v1/preview", `{}`), http.StatusBadRequest, lease.Invalid, "at most 10000")
	if items, _ := a.post(t, "/v1/preview", `{"accept":{"vendors":["zeta"]}}`).body["items"].([]any); len(items) != maxListedFeatures {
		t.Errorf("%d features of one vendor, want %d", len(items), maxListedFeatures)
	}
}

func TestSDKListsOnlyTheFeaturesThatItsVendorKeysAccept(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	_, unusedKey, err := license.GenerateKey("acme")
	if err != nil {
		t.Fatal(err)
	}
	for want, keys := range map[int][]string{4: nil, 0: {unusedKey}} {
		c, err := client.New(client.Config{Addresses: []string{a.addr}, VendorKeys: keys, MarkFile: t.TempDir() + "/marks"})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close(t.Context())
		if features, err := c.Features(t.Context(), lease.Principal{}); err != nil || len(features) != want {
			t.Errorf("with the keys %v: %v, %v; want %d features", keys, features, err, want)
		}
		if _, err := c.Preview(t.Context(), lease.Principal{}); client.ReasonOf(err) != lease.Invalid {
			t.Errorf("a preview without items: %v", err)
		}
	}
}
