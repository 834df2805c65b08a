//go:build linux

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/seats"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Test licenses use a short lease TTL and grace period, so that a test does not wait minutes for a missed heartbeat.
const (
	shortTTL       = 3 * time.Second
	shortGrace     = 3 * time.Second
	shortHeartbeat = shortTTL / lease.HeartbeatFraction
)

// reclaimedWithin returns the longest time, in cluster time, between a client's last heartbeat and the moment when its
// seat is free again. Cluster time advances by at most MaxStep from one log entry to the next, even on a busy machine.
// The bound therefore allows one MaxStep for the entry that finds the lease overdue, one for the entry that ends the
// lease, and one for the first entry of each additional Raft term.
func reclaimedWithin(p lease.Profile, terms uint64) time.Duration {
	return p.Lifespan + p.Grace + time.Duration(2+terms)*cluster.MaxStep
}

// endedLeases returns the usage records of a feature. Each record says how long a lease was held, in cluster time, and
// why it ended.
func (s *testCluster) endedLeases(t *testing.T, feature string) []*pb.UsageRecord {
	t.Helper()
	answer, err := s.conn.Cluster.Usage(t.Context(), &pb.UsageRequest{Feature: feature})
	if err != nil {
		t.Fatal(err)
	}
	return answer.Records
}

// onlyEndedLease returns the duration and the end reason of a feature's only usage record.
func (s *testCluster) onlyEndedLease(t *testing.T, feature string) (held time.Duration, reason string) {
	t.Helper()
	records := s.endedLeases(t, feature)
	if len(records) != 1 {
		t.Fatalf("leases of %s that have ended: %v, want one", feature, records)
	}
	return time.Duration(records[0].DurationMs) * time.Millisecond, records[0].Reason
}

func formatProfile(p lease.Profile) string {
	return fmt.Sprintf("lifespan %dms grace %dms", p.Lifespan.Milliseconds(), p.Grace.Milliseconds())
}

var shortProfile = lease.Profile{Lifespan: shortTTL, Grace: shortGrace}

// longGraceProfile has the same heartbeat interval as shortProfile. Its grace period is long enough for a busy machine
// to reconnect or to start a process.
var longGraceProfile = lease.Profile{Lifespan: shortTTL, Grace: time.Minute}

// sampleFeature returns a feature for the license of a test cluster.
func sampleFeature(name string, count int, p lease.Profile) dev.SampleFeature {
	return dev.SampleFeature{Name: name, Version: "1.0", Count: count, Profile: formatProfile(p)}
}

// unsharedFeature returns a feature whose seats are never shared between sessions, so that any extra lease shows up in
// the number of seats in use.
func unsharedFeature(name string, count int, p lease.Profile) dev.SampleFeature {
	f := sampleFeature(name, count, p)
	f.Profile += "\nshare: none"
	return f
}

// status returns the cluster's status from the leader.
func (s *testCluster) status(t *testing.T) *pb.StatusResponse {
	t.Helper()
	st, err := s.conn.Cluster.Status(t.Context(), &pb.StatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return st
}

func (s *testCluster) inUse(t *testing.T, feature string) int32 {
	t.Helper()
	return inUse(s.status(t), feature)
}

// waitInUse waits until exactly want seats of a feature are in use.
func (s *testCluster) waitInUse(t *testing.T, feature string, want int32) {
	t.Helper()
	eventually(t, fmt.Sprintf("%d seats of %s in use", want, feature), func() error {
		st, err := s.StatusNow(t.Context(), s.conn)
		if err != nil {
			return err
		}
		if got := inUse(st, feature); got != want {
			return fmt.Errorf("%d are in use", got)
		}
		return nil
	})
}

// leases returns the current leases of a feature.
func (s *testCluster) leases(t *testing.T, feature string) []*pb.LeaseEntry {
	t.Helper()
	list, err := s.conn.Cluster.Leases(t.Context(), &pb.LeasesRequest{Feature: feature})
	if err != nil {
		t.Fatal(err)
	}
	return list.Leases
}

// leader waits until the cluster has a leader, and returns that node.
func (s *testCluster) leader(t *testing.T) *dev.Node {
	t.Helper()
	var n *dev.Node
	eventually(t, "a leader", func() error {
		st, err := s.StatusNow(t.Context(), s.conn)
		if err != nil {
			return err
		}
		if n = s.Node(st.Leader); n == nil {
			return errors.New("no leader")
		}
		return nil
	})
	return n
}

// waitForSameState waits until all nodes report the same state hash at the same log index.
func (s *testCluster) waitForSameState(t *testing.T) {
	t.Helper()
	eventually(t, "the same state on all nodes", func() error {
		st, err := s.StatusNow(t.Context(), s.conn)
		if err != nil {
			return err
		}
		_, err = dev.SameState(st, len(s.Nodes))
		return err
	})
}

// newSDKSession creates an SDK client with the client's token, and opens a session for a user on the host "USER-ws". If dial
// is nil, the client connects directly over TCP.
func (s *testCluster) newSDKSession(t *testing.T, user string, dial func(context.Context, string) (net.Conn, error), cfg client.SessionConfig) (*client.Client, *client.Session) {
	t.Helper()
	settings := s.sdkConfig()
	settings.Dial = dial
	c, err := client.New(settings)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ended, cancel := context.WithCancel(context.Background())
		cancel()
		_ = c.Close(ended)
	})
	if cfg.Principal.User == "" {
		cfg.Principal = lease.Principal{User: user, Host: user + "-ws"}
	}
	session, err := c.OpenSession(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	return c, session
}

// mustCheckout checks out seats of one feature and returns the lease.
func mustCheckout(t testing.TB, s *client.Session, feature string, count int) *client.Lease {
	t.Helper()
	leases, err := s.Checkout(t.Context(), client.Item{Feature: feature, Count: count})
	if err != nil {
		t.Fatal(err)
	}
	return leases[0]
}

// webSession is a client that sends JSON over HTTP with the client's token, like a script that uses curl.
type webSession struct {
	s          *testCluster
	http       *http.Client
	id, secret string
	seq        uint64
	user       string
}

// newWebSession generates a session that the cluster does not know yet. If dial is nil, the client connects directly over TCP.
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

// trackPeakUsage polls the cluster until stop is called. The stop function returns the highest number of seats that
// were in use for each feature.
func (s *testCluster) trackPeakUsage(t *testing.T) (stop func() map[string]int32) {
	t.Helper()
	c := s.dial(t, s.adminToken)
	ctx, cancel := context.WithCancel(t.Context())
	most, polls, ended := map[string]int32{}, 0, make(chan struct{})
	go func() {
		defer close(ended)
		defer c.Close()
		pace := time.NewTicker(5 * time.Millisecond) // a poll costs the leader a read
		defer pace.Stop()
		for {
			st, err := s.StatusNow(ctx, c)
			if err == nil {
				polls++
				for _, p := range st.Pools {
					most[p.Feature] = max(most[p.Feature], p.InUse)
				}
			}
			select {
			case <-pace.C:
			case <-ctx.Done():
				return
			}
		}
	}()
	return sync.OnceValue(func() map[string]int32 {
		cancel()
		<-ended
		t.Logf("%d polls", polls)
		return most
	})
}

// runConcurrently runs subtests at the same time, because they spend most of their time waiting.
func runConcurrently(t *testing.T, parts map[string]func(t *testing.T)) {
	t.Helper()
	var wg sync.WaitGroup
	for name, part := range parts {
		wg.Go(func() { t.Run(name, part) })
	}
	wg.Wait()
}

// elapse sleeps for d. Use it only if the passing of real time is the subject of the test.
func elapse(t *testing.T, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-t.Context().Done():
	}
}

// signLicense writes a license with these features from the cluster's vendor to Vendor.LicenseFile, and returns that path.
func (s *testCluster) signLicense(t testing.TB, features ...dev.SampleFeature) string {
	t.Helper()
	document := dev.SampleLicense("sample-1", s.Vendor.Name, features, time.Now().AddDate(0, 0, -1))
	signed, err := license.Sign(document, string(readAll(t, s.Vendor.SignerFile)))
	if err == nil {
		err = os.WriteFile(s.Vendor.LicenseFile, signed, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s.Vendor.LicenseFile
}

// installLicense signs and applies the cluster's first license.
func (s *testCluster) installLicense(t testing.TB, features ...dev.SampleFeature) {
	t.Helper()
	args := []string{"license", "apply", s.signLicense(t, features...)}
	if s.options.kind == kindInit { // the other kinds have the key in their config files
		args = append(args, "--trust", s.Vendor.VerifierKey)
	}
	s.mustSucceed(t, args...)
}
