package rpc

import (
	"encoding/base64"
	"net/http"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

// namedLicense returns a signed license for named users, and the body of a request that has its file.
func namedLicense(t *testing.T, signer, key string) (lease.License, string) {
	file, err := license.Sign([]byte("seatkeeper-license/1\nlicense: named\nvendor: acme\ntenant: default\ncluster: any\nissued: 2020-01-01\n\n"+
		"feature: render\nversion: 1\ncount: 2\nexpiry: never\nserial: r1\nshare: user max 2 total 2\nnamed-users: yes\n"), signer)
	if err != nil {
		t.Fatal(err)
	}
	l, err := license.Verify(file, []string{key})
	if err != nil {
		t.Fatal(err)
	}
	return l, `{"file":"` + base64.StdEncoding.EncodeToString(file) + `"}`
}

func TestApplyingAFileAgainInstallsTheTermsThatAnOlderLeaderSkipped(t *testing.T) {
	a, signer, key := startAPIWithVendorKey(t, true)
	l, request := namedLicense(t, signer, key)
	l.Entitlements[0].NamedUsers = false
	if refusal := a.node.ledger.Apply(1, lease.InstallLicense{License: l}).Refusal; refusal != nil {
		t.Fatal(refusal)
	}
	if got := a.post(t, "/v1/licenses", request); got.status != http.StatusOK {
		t.Fatal(got.text)
	}
	if list := a.get(t, "/v1/licenses?id=named"); dig(list.body, "licenses", 0, "features", 0, "named_users") != true {
		t.Errorf("the license lacks the term: %s", list.text)
	}
	if got := a.post(t, "/v1/licenses", request); dig(got.body, "preview", "unchanged") != true {
		t.Errorf("the file changed something again: %s", got.text)
	}
}
