package client

import (
	"crypto/tls"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/lease"
)

// connectionStringFor returns a connection string in which the address, the token and the tenant are all set to name.
func connectionStringFor(name string) string {
	return connection.String{Addresses: []string{name}, Token: name, Tenant: name}.Encode()
}

func saveFile(t *testing.T, path, content string) string {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestOptionsAndEnvVarsTakePrecedenceOverSavedConnectionFiles(t *testing.T) {
	dir := t.TempDir()
	home := map[string]string{"HOME": dir, "APPDATA": dir}
	saveFile(t, connection.UserFile(lookupIn(home)), connectionStringFor("user"))
	vendorFile := saveFile(t, filepath.Join(dir, "vendor.txt"), connectionStringFor("vendor"))
	tokenFile := saveFile(t, filepath.Join(dir, "token"), "\ufefffile\r\n")
	for name, c := range map[string]struct {
		cfg  Config
		env  map[string]string
		want string // the expected address, token and tenant, separated by spaces
	}{
		"the user's file":            {want: "user user user"},
		"the vendor's file":          {cfg: Config{ConnectionFile: vendorFile}, want: "vendor vendor vendor"},
		"a missing vendor's file":    {cfg: Config{ConnectionFile: vendorFile + ".missing"}, want: "user user user"},
		"another address":            {env: map[string]string{EnvAddr: "other"}, want: "other  "},
		"a token in the environment": {env: map[string]string{EnvToken: "env", EnvTokenFile: tokenFile}, want: "user env user"},
		"a token file":               {env: map[string]string{EnvTokenFile: tokenFile}, want: "user file user"},
		"a string in a variable":     {env: map[string]string{EnvAddr: connectionStringFor("env"), EnvTenant: "lab"}, want: "env env lab"},
		"the vendor's variable":      {cfg: Config{EnvPrefix: "ACME"}, env: map[string]string{"ACME_LICENSE_SERVERS": connectionStringFor("acme"), EnvToken: "env"}, want: "acme acme acme"},
		"a string in an option":      {cfg: Config{Addresses: []string{connectionStringFor("option")}}, env: map[string]string{EnvToken: "env", EnvTenant: "lab"}, want: "option option option"},
	} {
		env := maps.Clone(home)
		maps.Copy(env, c.env)
		cfg, err := c.cfg.withEnv(lookupIn(env))
		if err == nil {
			cfg, err = cfg.withoutString()
		}
		if got := strings.Join(append(cfg.Addresses, cfg.Token, cfg.Tenant), " "); err != nil || strings.TrimPrefix(got, "http://") != c.want {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, c.want)
		}
	}

	if _, err := (Config{}).withEnv(lookupIn(map[string]string{EnvAddr: "a", EnvTokenFile: connectionStringFor("misplaced")})); err == nil || connection.In(err.Error()) {
		t.Errorf("a string in place of a path: %v", err)
	}
	cfg, _ := Config{}.withEnv(lookupIn(home))
	cfg.Addresses = []string{"other"}
	if cfg, _ = cfg.withoutString(); cfg.Token != "" {
		t.Error("the saved token is used for an address that the program has set")
	}
}

func TestCheckoutAcceptsAConfigFromTheEnvironment(t *testing.T) {
	cfg, _ := Config{Tenant: "lab"}.withEnv(lookupIn(map[string]string{EnvAddr: "a", "HTTPS_PROXY": "http://proxy"}))
	var o checkoutOptions
	Options(WithConfig(cfg), WithVendorKeys("key"))(&o)
	if o.config.Tenant != "lab" || o.config.found != cfg.found {
		t.Errorf("got %+v", o.config)
	}
}

// statusError returns the error from a Status call by a client whose environment variables have the prefix ACME.
func statusError(t *testing.T, cfg Config, env map[string]string) *Error {
	t.Helper()
	cfg.EnvPrefix = "ACME"
	cfg.RetryCount = MinRetryCount
	env["HOME"] = t.TempDir()
	cfg, err := cfg.withEnv(lookupIn(env))
	if err != nil {
		t.Fatal(err)
	}
	c, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer closeNow(c)
	_, err = c.Status(t.Context(), true)
	if err == nil {
		t.Fatal("the call has succeeded")
	}
	return err.(*Error)
}

func TestConnectionErrorsNameEnvVarsWithTheVendorPrefix(t *testing.T) {
	var requests atomic.Int32
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { requests.Add(1) }))
	server.EnableHTTP2 = true
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	foreign := connection.String{Addresses: []string{server.URL}, Trust: connection.Trust{Fingerprints: []connection.Fingerprint{{1}}}, Token: "secret"}
	for servers, want := range map[string]string{
		server.URL:                      "set ACME_LICENSE_CACERT",
		server.Listener.Addr().String(): "the server uses TLS",
		foreign.Encode():                "ask your administrator for a new connection string",
	} {
		err := statusError(t, Config{}, map[string]string{"ACME_LICENSE_SERVERS": servers})
		if !strings.Contains(err.Message, want) || !strings.HasSuffix(err.Message, "from ACME_LICENSE_SERVERS") || strings.Contains(err.Message, "SEATKEEPER_") || err.Cause != nil {
			t.Errorf("got %v, want %q without a timeout", err, want)
		}
	}
	if requests.Load() > 0 {
		t.Error("a request has reached a server that was not verified")
	}
	missing := filepath.Join(t.TempDir(), "ca.pem")
	if err := statusError(t, Config{CACert: missing}, map[string]string{EnvAddr: server.URL}); err.Reason != lease.Invalid || !strings.Contains(err.Message, missing) {
		t.Errorf("without the CA file: %v", err)
	}
}

// A server that closes a connection with unread data resets it. The client sees the reset when it reads or when it writes.
func TestPlainTextClientIsToldAboutTLSWhenTheServerResetsTheConnection(t *testing.T) {
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.Config.ConnState = func(c net.Conn, state http.ConnState) {
		if state == http.StateNew {
			_ = c.(*tls.Conn).NetConn().(*net.TCPConn).SetLinger(0)
		}
	}
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()
	err := statusError(t, Config{}, map[string]string{"ACME_LICENSE_SERVERS": server.Listener.Addr().String()})
	if !strings.Contains(err.Message, connection.RequiresTLS) {
		t.Errorf("got %v, want %q", err, connection.RequiresTLS)
	}
}

func TestTLSErrorIsReportedAlthoughAnotherAddressIsDown(t *testing.T) {
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()
	stopped := httptest.NewServer(http.NotFoundHandler())
	stopped.Close()
	up, down := server.Listener.Addr().String(), stopped.Listener.Addr().String()
	for servers, want := range map[string]string{
		up + "," + down:                      connection.RequiresTLS,
		down + "," + up:                      connection.RequiresTLS,
		"https://" + up + ",https://" + down: "unknown authority",
	} {
		if err := statusError(t, Config{}, map[string]string{"ACME_LICENSE_SERVERS": servers}); !strings.Contains(err.Message, want) {
			t.Errorf("%s: got %v, want %q", servers, err, want)
		}
	}
}

func TestUnconfiguredClientReportsHowToSetTheServer(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "elsewhere:1")
		err := statusError(t, Config{Dial: f.dial, ConnectionFile: "acme.txt"}, map[string]string{})
		for _, want := range []string{"no license server is configured", "ACME_LICENSE_SERVERS", "acme.txt"} {
			if !strings.Contains(err.Message, want) {
				t.Errorf("%q lacks %q", err.Message, want)
			}
		}
	})
}
