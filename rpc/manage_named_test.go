package rpc

import (
	"encoding/base64"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

func TestLicenseCheckNamesUsersOnlyToCallersWhoMayReadThePolicy(t *testing.T) {
	a, signer, _ := startAPIWithVendorKey(t, true)
	a.node.createToken(t, access.Token{Role: access.Admin})
	manager := []string{"Authorization", "Bearer " + a.node.createToken(t, access.Token{Role: access.Manager, Tenant: "default"})}
	vendor := []string{"Authorization", "Bearer " + a.node.createToken(t, access.Token{Role: access.Vendor})}
	a.post(t, "/v1/policy", `{"policy":{"groups":[{"name":"g","members":["ann","bob"]}],"rules":[
		{"kind":"include","feature":"render","who_type":"group","who":"g"},{"kind":"include","feature":"paint","who_type":"group","who":"g"}]}}`, manager...)
	entry := func(name string, count int) lease.Entitlement {
		return lease.Entitlement{Feature: name, Version: "1.0", Count: count, Serial: name, Terms: lease.Terms{NamedUsers: true},
			Share: lease.ShareRule{By: lease.MaskUser, MaxSessions: 2, Total: 2}}
	}
	file, err := license.Sign(license.Format(lease.License{ID: "named", Vendor: "acme", Tenant: "default", Issued: fakeDay - fakeDay%dayMs,
		Entitlements: []lease.Entitlement{entry("render", 3), entry("paint", 1)}}), signer)
	if err != nil {
		t.Fatal(err)
	}
	body := `{"file":"` + base64.StdEncoding.EncodeToString(file) + `"}`
	if got := a.post(t, "/v1/licenses/check", body, vendor...); got.str(t, "license", "id") != "named" || strings.Contains(got.text, "bob") {
		t.Errorf("a vendor gets %s", got.text)
	}
	for _, path := range []string{"/v1/licenses/check", "/v1/licenses"} {
		got := a.post(t, path, body, manager...)
		if want := "render is licensed for 3 named users: 2 named (ann, bob), 1 free"; got.str(t, "notes", 0) != want {
			t.Errorf("%s: the notes lack %q: %s", path, want, got.text)
		}
		if want := "no place is left for bob"; !strings.Contains(got.str(t, "warnings", 0), want) {
			t.Errorf("%s: the warnings lack %q: %s", path, want, got.text)
		}
	}
}
