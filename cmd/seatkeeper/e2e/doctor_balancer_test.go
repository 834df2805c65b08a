//go:build linux

package e2e

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/doctor"
	"github.com/seatkeeper/seatkeeper/internal/proxytest"
)

// startLoadBalancer starts a load balancer that terminates TLS, and returns its host:port. It distributes requests round-robin
// over the first n nodes, where n is the current value of live.
func (s *testCluster) startLoadBalancer(live *atomic.Int32) string {
	s.runTLSCommand(s.t, "cert", "create", "balancer")
	cert, key := s.certificateFiles("balancer")
	settings, err := cli.ClientTLS(config.Client{CACert: s.caFile(), ClientCert: cert, ClientKey: key})
	if err != nil {
		s.t.Fatal(err)
	}
	var turn atomic.Int32
	upstream := func(http2 bool) http.Handler {
		return &httputil.ReverseProxy{
			Transport: &http.Transport{TLSClientConfig: settings.Clone(), ForceAttemptHTTP2: http2},
			ErrorLog:  log.New(io.Discard, "", 0),
			Rewrite: func(r *httputil.ProxyRequest) {
				r.SetURL(&url.URL{Scheme: "https", Host: s.Nodes[turn.Add(1)%live.Load()].API})
			},
		}
	}
	routes := http.NewServeMux()
	routes.Handle("POST /", upstream(true)) // gRPC calls are POST requests
	routes.Handle("GET /", upstream(false))
	server := httptest.NewUnstartedServer(routes)
	server.EnableHTTP2, server.TLS = true, &tls.Config{Certificates: settings.Certificates, NextProtos: []string{"h2", "http/1.1"}}
	server.StartTLS()
	s.t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// The client is confined to a proxy that allows only the load balancer, so the nodes' own addresses are unreachable.
func TestDoctorAndDebugBundleWorkThroughALoadBalancer(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withFeatures(sampleFeature("cad", 10, longGraceProfile)))
	env := s.adminEnv()
	var live atomic.Int32
	live.Store(3)
	balancer := s.startLoadBalancer(&live)
	proxy := proxytest.Start(t, map[string]string{balancer: balancer})
	env["SEATKEEPER_ADDR"], env["SEATKEEPER_PROXY"] = "https://"+balancer, proxy.Authorized()

	code, r := clitest.RunDoctor(t, env)
	if code != 0 || r.Reached != 3 || !clitest.HasFinding(r, doctor.LevelOK, "quorum", "all voters (3) are reachable", "") {
		t.Errorf("a healthy cluster: exit code %d\n%s", code, r)
	}
	for _, x := range r.Findings {
		if x.Level != doctor.LevelOK && (x.Check == "api" || x.Check == "licence" || x.Check == "version" || x.Check == "clock/rate") {
			t.Errorf("a healthy cluster: %+v", x)
		}
	}
	for _, n := range s.Nodes {
		if !clitest.HasFinding(r, doctor.LevelOK, "clock", "the clock of "+n.Name, "") {
			t.Errorf("the clock of %s was not examined\n%s", n.Name, r)
		}
	}

	file := filepath.Join(t.TempDir(), "b.tar.gz")
	if out, _ := runExpecting(t, 0, env, "debug", "bundle", file, "--duration", "1s"); !strings.Contains(out, "from 3 nodes, 0 missing") {
		t.Errorf("the bundle is incomplete: %s", out)
	}
	files := readBundle(t, file)
	for _, n := range s.Nodes {
		for part, want := range map[string]string{"settings.json": fmt.Sprintf(`"key":"name","value":%q`, n.Name), "log.txt": n.API} {
			found := false
			for name, data := range files {
				found = found || strings.Contains(name, "nodes/"+n.Name) && strings.HasSuffix(name, part) && bytes.Contains(data, []byte(want))
			}
			if !found {
				t.Errorf("the bundle has no %s of %s that contains %s", part, n.Name, want)
			}
		}
	}
	for name, data := range files {
		if bytes.Contains(data, []byte(proxytest.User)) {
			t.Errorf("%s contains the proxy's credentials", name)
		}
	}

	_, r = clitest.RunDoctor(t, env, "--addr", "https://"+balancer+",https://"+s.Nodes[1].API)
	if !clitest.HasFinding(r, doctor.LevelFail, "api", s.Nodes[1].API, "proxy") {
		t.Errorf("an unreachable address that the user listed:\n%s", r)
	}
	_, r = clitest.RunDoctor(t, env, "--proxy", proxy.URL)
	if !clitest.HasFinding(r, doctor.LevelFail, "api", "407 Proxy Authentication Required: add your credentials", "") {
		t.Errorf("a proxy without credentials:\n%s", r)
	}

	live.Store(2)
	s.Nodes[2].Kill()
	if code, r := clitest.RunDoctor(t, env); code != 1 || r.Reached != 2 || !clitest.HasFinding(r, doctor.LevelFail, "reach", "is unreachable from all other nodes", "") {
		t.Errorf("a node is down: exit code %d\n%s", code, r)
	}
}
