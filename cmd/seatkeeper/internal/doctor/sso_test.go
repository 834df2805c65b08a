package doctor

import (
	"crypto/x509"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/seatkeeper/seatkeeper/rpc/signin"
)

func TestDoctorNamesTheProblemWithAnIdentityProvider(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("/.well-known/openid-configuration", func(w http.ResponseWriter, r *http.Request) { fmt.Fprintf(w, `{"issuer": "https://%s"}`, r.Host) })
	provider := httptest.NewTLSServer(mux)
	defer provider.Close()
	roots := x509.NewCertPool()
	roots.AddCert(provider.Certificate())
	expect := func(cfg signin.Config, want string) {
		t.Helper()
		d, got := &Doctor{}, ""
		d.checkProvider("node-1", cfg.Probe(t.Context()))
		for _, f := range d.List {
			got += f.Level + " " + f.Check
		}
		if got != want {
			t.Errorf("%s: %v, want %q", cfg.Issuer, d.List, want)
		}
	}
	expect(signin.Config{}, "")
	expect(signin.Config{Issuer: provider.URL, Roots: roots}, "ok sso")
	expect(signin.Config{Issuer: provider.URL + "/", Roots: roots}, "fail sso/issuer")
	expect(signin.Config{Issuer: provider.URL + "/realms/typo", Roots: roots}, "fail sso/issuer")
	expect(signin.Config{Issuer: provider.URL}, "fail sso/tls")
	provider.Close()
	expect(signin.Config{Issuer: provider.URL, Roots: roots}, "fail sso/reach")
}
