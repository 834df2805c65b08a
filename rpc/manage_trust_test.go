package rpc

import (
	"encoding/base64"
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

// startAPIWithVendorKey starts an API, and also returns a key pair of the vendor acme.
// If inConfig is true, the node's configuration trusts the public key.
func startAPIWithVendorKey(t *testing.T, inConfig bool) (a *api, signer, key string) {
	signer, key, err := license.GenerateKey("acme")
	if err != nil {
		t.Fatal(err)
	}
	n := newFakeNode(t)
	return startAPI(t, n, func(c *Config) {
		if inConfig {
			c.TrustedKeys = []string{key + "\n"}
		}
	}), signer, key
}

func keyRequest(key string) string {
	body, _ := json.Marshal(map[string]string{"key": key})
	return string(body)
}

func TestTrustedKeyFromTheConfigCannotBeRemovedByTheAPI(t *testing.T) {
	a, signer, key := startAPIWithVendorKey(t, true)
	wantRefusal(t, a.post(t, "/v1/trusted-keys/remove", keyRequest(key)), http.StatusBadRequest, lease.Invalid, "remove it from trusted_keys")

	wrapped := key[:30] + "\r\n" + key[30:] // the key has a line break in it, as an email program might insert
	a.post(t, "/v1/trusted-keys", keyRequest(wrapped))
	list := a.get(t, "/v1/trusted-keys")
	if dig(list.body, "keys", 0, "in_cluster") != true || dig(list.body, "keys", 0, "in_config") != true || strings.Count(list.text, `"vendor"`) != 1 {
		t.Errorf("want one key with both sources: %s", list.text)
	}
	removed := a.post(t, "/v1/trusted-keys/remove", keyRequest(list.str(t, "keys", 0, "id")))
	if dig(removed.body, "key", "in_cluster") != false || dig(removed.body, "key", "in_config") != true {
		t.Errorf("want a key that is only in the config: %s", removed.text)
	}

	for _, path := range []string{"/v1/trusted-keys", "/v1/trusted-keys/remove"} {
		got := a.post(t, path, keyRequest(signer))
		wantRefusal(t, got, http.StatusBadRequest, lease.Invalid, "private signing key")
		if strings.Contains(got.text, signer[len(signer)-20:]) {
			t.Errorf("%s returns the private key", path)
		}
	}
}

func fileRequest(t *testing.T, signer, more string) string {
	file, err := license.Sign(license.Format(lease.License{ID: "lic-2", Vendor: "acme", Tenant: "default", Issued: fakeDay - fakeDay%dayMs,
		Entitlements: []lease.Entitlement{{Feature: "render", Version: "1.0", Count: 2, Serial: "r1"}}}), signer)
	if err != nil {
		t.Fatal(err)
	}
	return `{"file":"` + base64.StdEncoding.EncodeToString(file) + `"` + more + `}`
}

func TestValidatingALicenseAgainstAnUntrustedKeyRequiresAClusterAdmin(t *testing.T) {
	a, signer, key := startAPIWithVendorKey(t, false)
	request := fileRequest(t, signer, `,"trust_key":"`+key+`"`)
	check := func(token access.Token) httpResponse {
		return a.post(t, "/v1/licenses/check", request, "Authorization", "Bearer "+a.node.createToken(t, token))
	}
	if got := check(access.Token{Role: access.Admin}); got.status != http.StatusOK {
		t.Error(got.text)
	}
	wantRefusal(t, check(access.Token{Role: access.Vendor}), http.StatusForbidden, lease.Forbidden, "may not make")
	wantRefusal(t, check(access.Token{Role: access.Admin, Tenant: "default"}), http.StatusForbidden, lease.Forbidden, "may not make")
}
