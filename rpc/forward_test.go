package rpc

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	sdk "github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestFollowerForwardsCurlRequestsToTheLeaderIfARedirectWouldFail(t *testing.T) {
	_, follower := startPair(t)
	for name, change := range map[string]func(*http.Request){
		"with an access token": func(r *http.Request) { r.Header.Set("Authorization", "Bearer anything") },
		"to another address":   func(r *http.Request) { r.Host = "localhost:13001" },
		"through a proxy":      func(r *http.Request) { r.Header.Set("X-Forwarded-For", "10.0.0.1") },
	} {
		for forward, want := range map[string]int{"": http.StatusOK, "0": http.StatusTemporaryRedirect} {
			r, _ := http.NewRequest(http.MethodPost, "http://"+follower.addr+"/v1/checkout", strings.NewReader(`{"feature":"cad"}`))
			r.Header = http.Header{"User-Agent": {"curl/8.5.0"}, "X-Seatkeeper-Forward": {forward}}
			change(r)
			resp, err := noRedirect(t).Do(r)
			if err != nil {
				t.Fatal(err)
			}
			if resp.Body.Close(); resp.StatusCode != want {
				t.Errorf("%s, with X-Seatkeeper-Forward %q: %d, want %d", name, forward, resp.StatusCode, want)
			}
		}
	}
}

func TestFollowerStopsWaitingForAHungLeaderWhenANewLeaderIsElected(t *testing.T) {
	const session = `"session_id":"0123456789abcdef0123456789abcdef","session_secret":"0123456789abcdef0123456789abcdef","seq":1,`
	for _, c := range []struct {
		name, session string
		electSelf     bool
		want          int
	}{
		{"a repeatable call goes to the new leader", session, false, http.StatusOK},
		{"a repeatable call is served locally", session, true, http.StatusOK},
		{"another call is not repeated", "", false, apierror.Forms[apierror.UnknownOutcome].HTTP},
	} {
		t.Run(c.name, func(t *testing.T) {
			frozen, follower := startPair(t)
			frozen.node.set(func() { frozen.node.hold = make(chan struct{}) })
			elected := startAPI(t, newFakeNode(t), nil)
			go func() {
				for held := 0; held == 0 && t.Context().Err() == nil; frozen.node.set(func() { held = frozen.node.held }) {
					time.Sleep(time.Millisecond)
				}
				n := follower.node
				n.set(func() {
					if n.epoch.Node, n.epoch.APIAddress = "n3-00000003", elected.addr; c.electSelf {
						n.epoch.Node, n.leading = n.id, true
					}
				})
			}()
			before := elected.node.commands()
			got := follower.post(t, "/v1/checkout", fmt.Sprintf(`{%s"feature":"cad"}`, c.session), auth.ForwardKey, "1")
			if got.status != c.want || c.want != http.StatusOK && elected.node.commands() != before {
				t.Errorf("%d %s, want %d", got.status, got.text, c.want)
			}
		})
	}
}

// clientBehindFirewall returns an SDK client that can connect to only the given node.
func clientBehindFirewall(t *testing.T, a *api) *sdk.Client {
	t.Helper()
	c, err := sdk.New(sdk.Config{Addresses: []string{"balancer.example.com"}, Dial: func(ctx context.Context, address string) (net.Conn, error) {
		if address != "balancer.example.com:7800" {
			<-ctx.Done() // simulates a firewall that drops the packets, so the dial hangs
			return nil, ctx.Err()
		}
		return new(net.Dialer).DialContext(ctx, "tcp", a.addr)
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close(context.Background()) })
	return c
}

func TestForwardedCheckoutThatWaitsForASeatDoesNotDelayFollowerShutdown(t *testing.T) {
	leader, follower := startPair(t)
	leader.checkout(t, "mesh", "ann")
	ctx := metadata.AppendToOutgoingContext(t.Context(), auth.ForwardKey, "1")
	go pb.NewSeatsClient(follower.dial(t)).Checkout(ctx, &pb.CheckoutRequest{Feature: "mesh", User: "bob", WaitMs: 600_000})
	eventually(t, "the request waits", func() bool { return metricValue(t, leader, "seatkeeper_rpc_waiting") == 1 })
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	if err := follower.Shutdown(ctx); err != nil {
		t.Error(err)
	}
}

func TestSDKWorksIfItCanReachOnlyAFollower(t *testing.T) {
	leader, follower := startPair(t)
	c := clientBehindFirewall(t, follower)
	s, err := c.OpenSession(t.Context(), sdk.SessionConfig{})
	if err != nil {
		t.Fatal(err)
	}
	for _, feature := range []string{"cad", "solver", "mesh"} {
		if _, err := s.Checkout(t.Context(), sdk.Item{Feature: feature}); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Close(t.Context()); err != nil {
		t.Error(err)
	}
	var backup bytes.Buffer
	if err := c.SaveSnapshot(t.Context(), &backup); err != nil {
		t.Fatal(err)
	}
	if direct, err := download(t, leader); err != nil || !bytes.Equal(direct, backup.Bytes()) {
		t.Errorf("the forwarded backup differs from the leader's: %v", err)
	}
	if restored, err := c.RestoreSnapshot(t.Context(), bytes.NewReader(backup.Bytes()), false); err != nil || restored.RaftIndex != 7 {
		t.Errorf("restore: %v, %v", restored, err)
	}
	if _, err := c.RestoreSnapshot(t.Context(), strings.NewReader("not a backup"), false); sdk.ReasonOf(err) != lease.Invalid {
		t.Errorf("restore of a bad file: %v", err)
	}
	got := follower.get(t, "/v1/snapshot")
	if got.text != backup.String() || got.header.Get("Content-Disposition") != leader.get(t, "/v1/snapshot").header.Get("Content-Disposition") {
		t.Errorf("over HTTP: %d, %v", got.status, got.header)
	}
}
