package rpc

import (
	"net/http"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
)

func TestNewAccessTokenHasTheNarrowestScopeThatItsRequestImplies(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, nil)
	admin := "Bearer " + node.createToken(t, access.Token{Role: access.Admin})
	for body, want := range map[string][2]string{
		`{"role":"client"}`:                    {"default", ""},
		`{"role":"client","tenant":"lab"}`:     {"lab", ""},
		`{"role":"client","all_tenants":true}`: {"", ""},
		`{"role":"vendor","vendor":"acme"}`:    {"", "acme"},
		`{"role":"vendor","all_vendors":true}`: {"", ""},
		`{"role":"metrics"}`:                   {"", ""},
	} {
		made := a.post(t, "/v1/tokens", body, "Authorization", admin)
		if got := [2]string{made.str(t, "token", "tenant"), made.str(t, "token", "vendor")}; got != want {
			t.Errorf("%s: the tenant and vendor are %q, want %q", body, got, want)
		}
	}
	for _, body := range []string{
		`{"role":"vendor"}`,
		`{"role":"vendor","vendor":"acme","all_vendors":true}`,
		`{"role":"viewer","all_vendors":true}`,
		`{"role":"client","tenant":"lab","all_tenants":true}`,
		`{"role":"metrics","tenant":"lab"}`,
	} {
		if got := a.post(t, "/v1/tokens", body, "Authorization", admin); got.status != http.StatusBadRequest {
			t.Errorf("%s: %d %s", body, got.status, got.text)
		}
	}
}

func TestMetricsRoleReadsOnlyTheMetrics(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, nil)
	node.createToken(t, access.Token{Role: access.Admin})
	token := node.createToken(t, access.Token{Role: access.Metrics})
	for path, want := range map[string]int{"/metrics": http.StatusOK, "/v1/status": http.StatusForbidden, "/v1/usage": http.StatusForbidden} {
		if got := a.getAs(t, token, path); got.status != want {
			t.Errorf("%s: %d, want %d", path, got.status, want)
		}
	}
	for method, rule := range auth.Rules {
		if rule.Allows(access.Metrics) && method != auth.MetricsMethod {
			t.Errorf("the role may call %s", method)
		}
	}
}
