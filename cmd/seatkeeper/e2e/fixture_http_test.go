//go:build linux

package e2e

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/seats"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// tlsConfig returns the TLS configuration of a client, or nil for a cluster without TLS.
func (s *testCluster) tlsConfig() *tls.Config {
	if s.options.kind == kindPlain {
		return nil
	}
	roots, err := certs.ReadRoots(s.caFile())
	if err != nil {
		s.t.Fatal(err)
	}
	c := &tls.Config{RootCAs: roots}
	if s.options.kind == kindManualTLS {
		pair, err := tls.LoadX509KeyPair(s.certificateFiles("ann"))
		if err != nil {
			s.t.Fatal(err)
		}
		c.Certificates = []tls.Certificate{pair}
	}
	return c
}

// httpClient returns an HTTP client that sends an access token, unless that is empty. If dial is nil, it connects directly.
func (s *testCluster) httpClient(token string, dial func(context.Context, string) (net.Conn, error)) *http.Client {
	transport := &http.Transport{TLSClientConfig: s.tlsConfig()}
	if dial != nil {
		transport.DialContext = func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) }
	}
	s.t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: bearerTransport{token, transport}}
}

// bearerTransport adds an access token to every request, even after a redirect, like "curl --location-trusted".
type bearerTransport struct {
	token string
	next  http.RoundTripper
}

func (b bearerTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	if b.token != "" {
		req = req.Clone(req.Context())
		req.Header.Set("Authorization", "Bearer "+b.token)
	}
	return b.next.RoundTrip(req)
}

// tryGet sends a GET request with the admin token to a node. It returns the body, or an error unless the status is 200.
func (s *testCluster) tryGet(n *dev.Node, path string) (string, error) {
	resp, err := s.adminHTTP.Get(s.url(n) + path)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("GET %s on %s: %s: %s", path, n.Name, resp.Status, body)
	}
	return string(body), err
}

// get is like tryGet, but fails the test if there is an error.
func (s *testCluster) get(t testing.TB, n *dev.Node, path string) string {
	t.Helper()
	body, err := s.tryGet(n, path)
	if err != nil {
		t.Fatal(err)
	}
	return body
}

// webSession is a client that sends JSON over HTTP with the client's token, like a script that uses curl.
type webSession struct {
	s          *testCluster
	http       *http.Client
	id, secret string
	seq        uint64
	user       string
}

// newWebSession generates a session ID and secret without contacting the cluster. If dial is nil, the client connects directly
// over TCP.
func (s *testCluster) newWebSession(t *testing.T, user string, dial func(context.Context, string) (net.Conn, error)) *webSession {
	t.Helper()
	minted, err := seats.OpenSession((&cli.App{}), seats.SessionFlags{})
	if err != nil {
		t.Fatal(err)
	}
	w := &webSession{s: s, id: minted.ID, secret: minted.Secret, user: user}
	w.reconnect(dial)
	return w
}

// reconnect switches to new connections without closing the old ones.
func (w *webSession) reconnect(dial func(context.Context, string) (net.Conn, error)) {
	w.http = w.s.httpClient(w.s.clientToken, dial)
}

// errorResponse is an error from the JSON API, together with its HTTP status.
type errorResponse struct {
	Status       int
	Code         string `json:"code"`
	Message      string `json:"message"`
	Reason       string `json:"reason"`
	Final        bool   `json:"final"`
	RetryAfterMs int    `json:"retry_after_ms"`
	Detail       string `json:"detail"`
	Rule         string `json:"rule"`
}

// post sends a request once and follows redirects, like curl -L. It returns an error if an error response does not have
// the API's standard error format.
func post(ctx context.Context, hc *http.Client, nodeURL, path, body string, into proto.Message) (*errorResponse, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, nodeURL+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded") // as curl --data does
	resp, err := hc.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode == http.StatusOK {
		return nil, protojson.Unmarshal(data, into)
	}
	r := &errorResponse{Status: resp.StatusCode}
	dec := json.NewDecoder(bytes.NewReader(data))
	dec.DisallowUnknownFields()
	if err := dec.Decode(r); err != nil || r.Reason == "" || r.Message == "" || r.Code == "" {
		return nil, fmt.Errorf("%s %s returned %d with a malformed error body: %s (%v)", nodeURL, path, resp.StatusCode, data, err)
	}
	return r, nil
}

// call retries a request on one node after another until it gets a definite success or denial, as a robust script
// would. It does not use testing.T, so any goroutine can call it.
func (w *webSession) call(ctx context.Context, path string, req, into proto.Message) (*errorResponse, error) {
	body, err := protojson.Marshal(req)
	if err != nil {
		return nil, err
	}
	var refusal *errorResponse
	try := 0
	err = cli.WaitFor(ctx, path, waitTimeout, func(ctx context.Context) (err error) {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		node := w.s.Nodes[try%len(w.s.Nodes)]
		try++
		refusal, err = post(ctx, w.http, w.s.url(node), path, string(body), into)
		if err == nil && refusal != nil {
			switch refusal.Reason {
			case "not_leader", "unknown_outcome", "overloaded":
				return errors.New(refusal.Message)
			}
		}
		return err
	})
	return refusal, err
}

// do is like call, but fails the test if no node gives a definite response.
func (w *webSession) do(t *testing.T, path string, req, into proto.Message) *errorResponse {
	t.Helper()
	refusal, err := w.call(t.Context(), path, req, into)
	if err != nil {
		t.Fatal(err)
	}
	return refusal
}

// checkoutRequest returns a checkout request with the session's next sequence number.
func (w *webSession) checkoutRequest(items ...*pb.Item) *pb.CheckoutRequest {
	w.seq++
	return &pb.CheckoutRequest{Items: items, User: w.user, Host: w.user + "-ws", SessionId: w.id, SessionSecret: w.secret, Seq: w.seq}
}

// checkout takes seats of one feature.
func (w *webSession) checkout(t *testing.T, feature string, count int) *pb.Lease {
	t.Helper()
	var answer pb.CheckoutResponse
	if r := w.do(t, "/v1/checkout", w.checkoutRequest(&pb.Item{Feature: feature, Count: int32(count)}), &answer); r != nil {
		t.Fatalf("checkout of %s: %+v", feature, r)
	}
	return answer.Leases[0]
}

func (w *webSession) renew(t *testing.T, held ...*pb.LeaseRef) (*pb.RenewResponse, *errorResponse) {
	t.Helper()
	var answer pb.RenewResponse
	r := w.do(t, "/v1/renew", &pb.RenewRequest{SessionId: w.id, SessionSecret: w.secret, Held: held}, &answer)
	return &answer, r
}

// checkin releases the given leases, or all of the session's leases if refs is empty.
func (w *webSession) checkin(t *testing.T, refs ...*pb.LeaseRef) (*pb.CheckinResponse, *errorResponse) {
	t.Helper()
	w.seq++
	var answer pb.CheckinResponse
	r := w.do(t, "/v1/checkin", &pb.CheckinRequest{SessionId: w.id, SessionSecret: w.secret, Seq: w.seq, Refs: refs}, &answer)
	return &answer, r
}

// verify reports whether a lease and its fencing token are still valid.
func (w *webSession) verify(t *testing.T, id, token uint64) bool {
	t.Helper()
	var answer pb.VerifyResponse
	if r := w.do(t, "/v1/verify", &pb.VerifyRequest{LeaseId: id, FencingToken: token}, &answer); r != nil {
		t.Fatalf("verify: %+v", r)
	}
	return answer.Valid
}
