package root_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/internal/connection"
)

// serveOnLoopback starts a mock node and returns its address.
func serveOnLoopback(t *testing.T, s *grpc.Server) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = s.Serve(l) }()
	t.Cleanup(s.Stop)
	return l.Addr().String()
}

// startRefusingNode returns the address of a mock node that refuses every access token, and a connection string for it.
func startRefusingNode(t *testing.T) (addr, revoked string) {
	addr = serveOnLoopback(t, grpc.NewServer(grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error {
		return clitest.ProblemError(codes.Unauthenticated, "unauthenticated", "the access token is not valid")
	})))
	return addr, connection.String{Addresses: []string{addr}, Token: "revoked"}.Encode()
}

// homeWith returns an environment in which a connection string is saved for a vendor, or for all vendors.
func homeWith(t *testing.T, text, vendor string) map[string]string {
	env := map[string]string{"HOME": t.TempDir(), "APPDATA": t.TempDir()}
	path := connection.UserFile(func(name string) (string, bool) { return env[name], true })
	if vendor != "" {
		path = connection.VendorFile(path, vendor)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return env
}

const askForString = "ask your administrator for a new connection string"

func TestCommandWithARevokedStringAdvisesANewOne(t *testing.T) {
	t.Parallel()
	_, revoked := startRefusingNode(t)
	variable := map[string]string{"SEATKEEPER_ADDR": revoked}
	saved := homeWith(t, revoked, "")
	file := clitest.WriteFile(t, "client.yaml", "client:\n  addr: "+revoked+"\n")

	for _, c := range []struct {
		name string
		env  map[string]string
		line string
		want string
	}{
		{"variable", variable, "leases", "the access token is from SEATKEEPER_ADDR"},
		{"variable and run", variable, "run cad -- hostname", "the access token is from SEATKEEPER_ADDR"},
		{"variable and lmstat", variable, "lmutil lmstat -a", ""},
		{"variable and lmdiag", variable, "lmutil lmdiag -n cad", ""},
		{"flag", nil, "leases --addr " + revoked, ""},
		{"flag and an unused token", map[string]string{"SEATKEEPER_TOKEN": "other"}, "leases --addr " + revoked, ""},
		{"config file", nil, "leases --config " + file, "the access token is from " + file},
		{"saved", saved, "leases", "and run `seatkeeper connect`"},
		{"saved and run", saved, "run cad -- hostname", "and run `seatkeeper connect`"},
		{"saved for a vendor", homeWith(t, revoked, "acme"), "leases --vendor acme", "and run `seatkeeper connect --vendor acme`"},
		{"connect", map[string]string{"HOME": t.TempDir()}, "connect " + revoked, "nothing was saved"},
	} {
		_, _, stderr := clitest.Run(t, c.env, strings.Fields(c.line)...)
		if strings.Count(stderr, askForString) != 1 || !strings.Contains(stderr, c.want) || strings.Contains(stderr, "set SEATKEEPER_TOKEN") {
			t.Errorf("%s: %s", c.name, stderr)
		}
	}
}

func TestCommandWithASeparateTokenDoesNotBlameTheString(t *testing.T) {
	t.Parallel()
	addr, text := startRefusingNode(t)
	saved := homeWith(t, text, "")
	saved["SEATKEEPER_TOKEN"] = "own"
	file := clitest.WriteFile(t, "client.yaml", "client:\n  addr: "+text+"\n  token: own\n")

	for name, env := range map[string]map[string]string{
		"address":     {"SEATKEEPER_ADDR": addr, "SEATKEEPER_TOKEN": "own"},
		"string":      {"SEATKEEPER_ADDR": text, "SEATKEEPER_TOKEN": "own"},
		"saved":       saved,
		"config file": {"SEATKEEPER_CONFIG": file},
	} {
		_, _, stderr := clitest.Run(t, env, "leases")
		if strings.Contains(stderr, askForString) || !strings.Contains(stderr, "; the access token is from") || strings.Contains(stderr, "set SEATKEEPER_TOKEN") {
			t.Errorf("%s: %s", name, stderr)
		}
	}
}

func TestRefusalNamesTheOriginOfTheTokenOnce(t *testing.T) {
	_, text := startRefusingNode(t)
	env := homeWith(t, text, "")
	env["SEATKEEPER_TOKEN"] = "own"
	for name, value := range env { // the SDK reads the process's own environment
		t.Setenv(name, value)
	}
	for _, line := range []string{"leases", "run cad -- hostname", "lmutil lmstat -a"} {
		_, stdout, stderr := clitest.Run(t, env, strings.Fields(line)...)
		if got := stdout + stderr; strings.Count(got, "the access token is from") != 1 || !strings.Contains(got, "is from SEATKEEPER_TOKEN") {
			t.Errorf("%s: %s", line, got)
		}
	}
}

func TestVendorsClusterGetsOnlyItsOwnTokenAndTenant(t *testing.T) {
	var mu sync.Mutex
	var received []string
	addr := serveOnLoopback(t, grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		var request emptypb.Empty
		_ = stream.RecvMsg(&request)
		mu.Lock()
		defer mu.Unlock()
		received = append(received, fmt.Sprint(metadata.ValueFromIncomingContext(stream.Context(), "authorization"), string(request.ProtoReflect().GetUnknown())))
		return clitest.ProblemError(codes.NotFound, "no_feature", "no license")
	})))
	env := homeWith(t, connection.String{Addresses: []string{addr}, Token: "activation", Tenant: "customer"}.Encode(), "acme")
	env["SEATKEEPER_TOKEN"], env["SEATKEEPER_TENANT"] = "site-admin", "site-tenant"
	for name, value := range env {
		t.Setenv(name, value)
	}

	for _, line := range []string{"leases --vendor acme", "run cad --vendor acme -- hostname", "checkout cad --vendor acme"} {
		clitest.Run(t, env, strings.Fields(line)...)
		mu.Lock()
		if got := strings.Join(received, "\n"); strings.Contains(got, "site-") || !strings.Contains(got, "activation") || !strings.Contains(got, "customer") {
			t.Errorf("%s: the vendor's cluster received %q", line, got)
		}
		received = nil
		mu.Unlock()
	}

	tokenless := connection.String{Addresses: []string{addr}}.Encode()
	if err := os.WriteFile(connection.VendorFile(connection.UserFile(os.LookupEnv), "acme"), []byte(tokenless), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{"leases --vendor acme", "run cad --vendor acme -- hostname", "connect --vendor acme " + tokenless} {
		clitest.Run(t, env, strings.Fields(line)...)
		mu.Lock()
		if got := strings.Join(received, "\n"); got == "" || strings.Contains(got, "site-admin") {
			t.Errorf("%s: the vendor's cluster without a token received %q", line, got)
		}
		received = nil
		mu.Unlock()
	}
}
