package client

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"maps"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/test/bufconn"

	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// securedFake is a fake cluster that has a CA and accepts one access token. It begins with one node.
type securedFake struct {
	*fakeCluster
	cert    tls.Certificate
	token   atomic.Value
	saved   connection.String
	secrets []string // of all requests that have arrived
}

func newSecuredFake(t *testing.T, addr, token string) *securedFake {
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{"node"}, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(nil, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	ca, _ := x509.ParseCertificate(der)
	fingerprint := connection.FingerprintOf(ca)
	f := &securedFake{fakeCluster: newFake(t, addr), saved: connection.To([]string{addr}, [][]byte{fingerprint[:]}, "node")}
	f.cert = tls.Certificate{Certificate: [][]byte{der, der}, PrivateKey: private}
	f.useToken(token)
	f.setID("cluster at " + addr)
	f.startNode(t, addr)
	return f
}

// startNode serves the cluster at an address, without making that address a member.
func (f *securedFake) startNode(t *testing.T, addr string) {
	n := &fakeNode{f: f.fakeCluster, addr: addr, lis: bufconn.Listen(1 << 16)}
	server := grpc.NewServer(grpc.ChainUnaryInterceptor(f.addClusterIDHeader, f.authenticate), grpc.Creds(credentials.NewServerTLSFromCert(&f.cert)))
	pb.RegisterSeatsServer(server, n)
	pb.RegisterClusterServer(server, n)
	go server.Serve(n.lis)
	t.Cleanup(server.Stop)
	n.srv = server
	f.set(func() { f.nodes[addr] = n })
}

func (f *securedFake) useToken(token string) {
	f.token.Store(token)
	f.saved.Token = token
}

func (f *securedFake) authenticate(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	if r, ok := req.(interface{ GetSessionSecret() string }); ok {
		f.set(func() { f.secrets = append(f.secrets, r.GetSessionSecret()) })
	}
	if !slices.Contains(metadata.ValueFromIncomingContext(ctx, "authorization"), "Bearer "+f.token.Load().(string)) {
		return nil, problem(codes.Unauthenticated, Unauthenticated, true, 0)
	}
	md, _ := metadata.FromIncomingContext(ctx)
	md.Set("authorization", "Bearer secret-token")
	return next(metadata.NewIncomingContext(ctx, md), req)
}

func (f *securedFake) connect(t *testing.T, file string) {
	if err := os.WriteFile(file, []byte(f.saved.Encode()), 0o600); err != nil {
		t.Fatal(err)
	}
}

// startConnected starts a program with the saved connection of f. Its connections lead to the cluster that is then in at.
func startConnected(t *testing.T, f *securedFake) (l *Lease, file string, at *atomic.Pointer[securedFake]) {
	file = filepath.Join(t.TempDir(), "connection")
	f.connect(t, file)
	at = new(atomic.Pointer[securedFake])
	at.Store(f)
	dial := func(ctx context.Context, addr string) (net.Conn, error) { return at.Load().dial(ctx, addr) }
	cfg, err := Config{ConnectionFile: file, Dial: dial, Clock: f.config().Clock}.WithEnv()
	if err != nil {
		t.Fatal(err)
	}
	_, s := f.open(t, cfg, SessionConfig{Reacquire: true})
	return mustCheckout(t, s, "cad"), file, at
}

func TestRunningProgramKeepsItsSeatWhenItsStringIsReplaced(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newSecuredFake(t, "a:1", "leaked")
		l, file, _ := startConnected(t, f)
		before := l.Ref()
		f.useToken("new")
		f.connect(t, file)
		time.Sleep(10 * time.Minute)
		if !l.Valid() || l.Ref() != before {
			t.Errorf("lease %v has become %v: %v", before, l.Ref(), l.Err())
		}
	})
}

func TestProgramBacksOffWhileItsAccessTokenIsRefusedButAdoptsANewOneInTime(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newSecuredFake(t, "a:1", "leaked")
		l, file, _ := startConnected(t, f)
		before := l.Ref()
		f.useToken("new")
		f.set(func() { f.secrets = nil })
		time.Sleep(f.ttl + f.grace - 5*time.Second)
		f.set(func() {
			if len(f.secrets) > 20 {
				t.Errorf("%d heartbeats were refused, want at most 20", len(f.secrets))
			}
		})

		f.connect(t, file)
		time.Sleep(10 * time.Minute)
		if !l.Valid() || l.Ref() != before {
			t.Errorf("lease %v has become %v: %v", before, l.Ref(), l.Err())
		}
	})
}

func TestLostSeatReturnsWhenANewStringIsSavedLater(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newSecuredFake(t, "a:1", "leaked")
		l, file, _ := startConnected(t, f)
		f.useToken("new")
		f.saved.Addresses = []string{"https://new-name:1"}
		time.Sleep(10 * time.Minute)
		if l.Valid() || l.Reacquiring() {
			t.Fatalf("with a revoked token: %v", l.Err())
		}
		f.connect(t, file)
		time.Sleep(time.Minute)
		if !l.Valid() || f.seatsInUse() != 1 {
			t.Errorf("%d seats are in use: %v", f.seatsInUse(), l.Err())
		}
	})
}

func TestClusterWithAnotherCAGetsANewSession(t *testing.T) {
	bubble(t, func(t *testing.T) {
		old := newSecuredFake(t, "a:1", "old")
		old.setID("old")
		l, file, at := startConnected(t, old)
		rebuilt := newSecuredFake(t, "a:1", "new")
		rebuilt.setID("rebuilt")
		rebuilt.connect(t, file)
		at.Store(rebuilt)
		old.nodes["a:1"].srv.Stop()
		time.Sleep(10 * time.Minute)
		if !l.Valid() || rebuilt.seatsInUse() != 1 {
			t.Errorf("%d seats are in use: %v", rebuilt.seatsInUse(), l.Err())
		}
		rebuilt.set(func() {
			if slices.Contains(rebuilt.secrets, old.secrets[0]) {
				t.Error("the new cluster has received the old session's secret")
			}
		})
	})
}

func TestRunningProgramIgnoresTheStringOfAnotherCluster(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newSecuredFake(t, "a:1", "leaked")
		l, file, _ := startConnected(t, f)
		f.useToken("new")
		newSecuredFake(t, "b:1", "new").connect(t, file)
		time.Sleep(10 * time.Minute)
		if err := l.Err(); err == nil || !strings.Contains(err.Error(), "refused to renew") {
			t.Errorf("the program has used the other cluster's string: %v", err)
		}
	})
}

func TestRefusedTokenIsReplacedOnlyWithOneForTheSameClusterAndTenant(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*connection.String)
		want   bool
	}{
		"the same":       {func(*connection.String) {}, true},
		"no cluster ID":  {func(s *connection.String) { s.Cluster = "" }, false},
		"another tenant": {func(s *connection.String) { s.Tenant = "lab" }, false},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				f := newProduction(t)
				file := filepath.Join(t.TempDir(), "connection")
				f.connect(t, file)
				cfg, _ := Config{ConnectionFile: file, Tenant: "default", Dial: f.dial, Clock: f.config().Clock}.WithEnv()
				_, s := f.open(t, cfg, SessionConfig{})

				f.useToken("new")
				c.change(&f.saved)
				f.connect(t, file)
				if _, err := s.Checkout(t.Context(), Item{Feature: "cad"}); (err == nil) != c.want {
					t.Errorf("the checkout returned %v", err)
				}
			})
		})
	}
}

func TestRunningProgramReadsItsTokenFileAgain(t *testing.T) {
	file := saveFile(t, filepath.Join(t.TempDir(), "token"), "leaked")
	t.Setenv(EnvTokenFile, file)
	bubble(t, func(t *testing.T) {
		f := newSecuredFake(t, "a:1", "leaked")
		f.saved.Token, f.saved.Cluster = "", ""
		cfg, _ := f.withString().WithEnv()
		_, s := f.open(t, cfg, SessionConfig{})
		wantSameLease(t, mustCheckout(t, s, "cad"), func() {
			saveFile(t, file, "new")
			f.useToken("new")
		})
	})
}

func TestRefusedStringGivesTheNextStepWhereverItCameFrom(t *testing.T) {
	f := newSecuredFake(t, "node:1", "revoked")
	text := f.saved.Encode()
	file := filepath.Join(t.TempDir(), "connection")
	f.connect(t, file)
	f.useToken("current")

	const advice = "; ask your administrator for a new connection string"
	for _, c := range []struct {
		cfg  Config
		env  map[string]string
		want string
	}{
		{Config{Addresses: []string{text}}, map[string]string{}, "the connection string in this program's settings" + advice},
		{Config{ConnectionFile: file}, map[string]string{}, "the connection string in " + file + advice},
		{Config{}, map[string]string{EnvAddr: text}, "the connection string in SEATKEEPER_ADDR" + advice},
		{Config{}, map[string]string{"ACME_LICENSE_SERVERS": text}, "the connection string in ACME_LICENSE_SERVERS" + advice},
		{Config{}, map[string]string{EnvAddr: text, EnvToken: "own"}, "the access token is from SEATKEEPER_TOKEN"},
		{Config{Token: "own"}, map[string]string{EnvAddr: text}, "no: unauthenticated"},
	} {
		c.cfg.Dial = f.dial
		if err := statusError(t, c.cfg, c.env); !strings.HasSuffix(err.Message, c.want) {
			t.Errorf("got %q, want the ending %q", err.Message, c.want)
		}
	}
}

func TestGeneralVariablesDoNotReplaceTheTokenOfAVendorsString(t *testing.T) {
	_, key, err := license.GenerateKey("acme")
	if err != nil {
		t.Fatal(err)
	}
	home := map[string]string{"HOME": t.TempDir(), "APPDATA": t.TempDir()}
	general := connection.UserFile(lookupIn(home))
	text := connection.String{Addresses: []string{"https://a:1"}, Token: "saved", Tenant: "saved"}.Encode()
	saveFile(t, general, text)
	saveFile(t, connection.VendorFile(general, "acme"), text)
	own := saveFile(t, filepath.Join(t.TempDir(), "key.txt"), text)
	tokenless := saveFile(t, filepath.Join(t.TempDir(), "key.txt"), connection.String{Addresses: []string{"https://a:1"}}.Encode())
	_, otherKey, _ := license.GenerateKey("bolt")
	saveFile(t, connection.VendorFile(general, "bolt"), connection.String{Addresses: []string{"https://a:1"}}.Encode())
	site := map[string]string{EnvToken: "site", EnvTenant: "site"}

	for name, c := range map[string]struct {
		cfg  Config
		env  map[string]string
		want string // the token and the tenant
	}{
		"the site's string":                 {Config{}, site, "site site"},
		"a vendor's string":                 {Config{VendorKeys: []string{key}}, site, "saved saved"},
		"a prefix":                          {Config{VendorKeys: []string{key}, EnvPrefix: "ACME"}, site, "saved saved"},
		"a token file":                      {Config{VendorKeys: []string{key}}, map[string]string{EnvTokenFile: saveFile(t, filepath.Join(t.TempDir(), "token"), "site")}, "saved saved"},
		"the program's own file":            {Config{ConnectionFile: own}, site, "saved saved"},
		"a string without a token":          {Config{ConnectionFile: tokenless}, site, "site site"},
		"a vendor's string without a token": {Config{VendorKeys: []string{otherKey}}, site, " site"},
		"the vendor's variable":             {Config{VendorKeys: []string{key}, EnvPrefix: "ACME"}, map[string]string{"ACME_LICENSE_TOKEN": "own"}, "own saved"},
		"an option":                         {Config{VendorKeys: []string{key}, Token: "own"}, site, "own saved"},
	} {
		env := maps.Clone(home)
		maps.Copy(env, c.env)
		cfg, err := c.cfg.withEnv(lookupIn(env))
		cfg, _ = cfg.withoutString()
		if got := cfg.Token + " " + cfg.Tenant; got != c.want || err != nil {
			t.Errorf("%s: got %q (%v), want %q", name, got, err, c.want)
		}
	}
}
