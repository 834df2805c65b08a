package balancer

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"
)

func TestBalancerAvoidsAnUnhealthyNodeButKeepsExistingConnections(t *testing.T) {
	var failing atomic.Value // the name of the node that fails its health check
	var addresses []string
	for _, name := range []string{"a", "b"} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/readyz" && failing.Load() == name {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
			_, _ = io.WriteString(w, name)
		}))
		defer node.Close()
		addresses = append(addresses, node.Listener.Addr().String())
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	served := make(chan error)
	go func() { served <- Serve(ctx, l, addresses, (&net.Dialer{}).DialContext) }()
	defer func() {
		stop()
		if err := <-served; err != nil {
			t.Error(err)
		}
	}()
	kept := &http.Client{Transport: &http.Transport{}}
	fresh := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	ask := func(c *http.Client) string {
		resp, err := c.Get("http://" + l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		name, _ := io.ReadAll(resp.Body)
		return string(name)
	}
	await := func(what string, done func(first, second string) bool) {
		for deadline := time.Now().Add(time.Minute); !done(ask(fresh), ask(fresh)); time.Sleep(20 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("new connections never %s", what)
			}
		}
	}
	alternate := func(first, second string) bool { return first != second }

	await("alternated between the nodes", alternate)
	name := ask(kept)
	failing.Store(name)
	await("avoided the unhealthy node", func(first, second string) bool { return first != name && second != name })
	if got := ask(kept); got != name {
		t.Errorf("the existing connection moved from %s to %s", name, got)
	}
	failing.Store("")
	await("returned to the recovered node", alternate)
}
