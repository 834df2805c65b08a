//go:build linux

package e2e

import (
	"context"
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Other license servers have a known defect: if a client's connection dies silently and the client reconnects from a new port,
// the server still sees the old connection and counts the client twice. Every pool in this test has spare seats, so that such a
// double count would be visible.
func TestReconnectTakesNoSecondSeat(t *testing.T) {
	t.Parallel()
	counts := map[string]int{"one": 1, "five": 5}
	parts := map[string]func(*testing.T, *testCluster, string, int){
		"sdk": testSDKReconnect, "curl": testHTTPReconnect, "sdk-unheard": testSDKLostResponse, "curl-unheard": testHTTPLostResponse,
	}
	features := []dev.SampleFeature{unsharedFeature("gone", 2, shortProfile), unsharedFeature("gone-sdk", 2, shortProfile), unsharedFeature("gone-election", 2, shortProfile)}
	for part := range parts {
		for name, n := range counts {
			features = append(features, unsharedFeature(part+"-"+name, 4*n, longGraceProfile))
		}
	}
	s := startCluster(t, withFeatures(features...))
	stop := s.trackPeakUsage(t)
	run := map[string]func(*testing.T){
		"HTTP client never reconnects": func(t *testing.T) { testVanishedClient(t, s, "gone", nil) },
		"SDK client never reconnects":  func(t *testing.T) { testSDKCutOff(t, s) },
	}
	for part, test := range parts {
		for name, n := range counts {
			run[part+"-"+name] = func(t *testing.T) { test(t, s, part+"-"+name, n) }
		}
	}
	runConcurrently(t, run)
	most := stop()
	for part := range parts {
		for name, n := range counts {
			if got := most[part+"-"+name]; got != int32(n) {
				t.Errorf("%s: up to %d seats were in use, want never more than %d, and %d at some time", part+"-"+name, got, n, n)
			}
		}
	}
	t.Run("client never reconnects and the leader is killed", func(t *testing.T) {
		testVanishedClient(t, s, "gone-election", func() { s.leader(t).Kill() })
	})
}

// testSDKReconnect repeats a checkout with the SDK, once while the link is cut and once after it is restored. Both must return
// the existing lease.
func testSDKReconnect(t *testing.T, s *testCluster, feature string, count int) {
	w := newFaultyLink(t, s)
	c, session := s.newSDKSession(t, feature, w.dial, client.SessionConfig{})
	first := mustCheckout(t, session, feature, count)

	if n := w.cutConnections(); n == 0 {
		t.Fatal("there was no connection to cut")
	}
	meanwhile := make(chan error, 1)
	go func() {
		again, err := session.Checkout(t.Context(), client.Item{Feature: feature, Count: count})
		if err == nil && again[0].Ref() != first.Ref() {
			err = fmt.Errorf("checkout while the link was cut: lease %v, want %v", again[0].Ref(), first.Ref())
		}
		meanwhile <- err
	}()
	elapse(t, shortHeartbeat*3/2)
	before := w.allowNewConnections()
	if again := mustCheckout(t, session, feature, count); again.Ref() != first.Ref() {
		t.Errorf("lease %v, want %v", again.Ref(), first.Ref())
	}
	if err := <-meanwhile; err != nil {
		t.Error(err)
	}
	if len(w.clientAddrsAfter(before)) == 0 {
		t.Error("the client did not reconnect from a new port")
	}
	if !first.Valid() {
		t.Errorf("the lease was lost: %s", first.Reason())
	}
	if got := s.inUse(t, feature); got != int32(count) {
		t.Errorf("%d seats in use, want %d", got, count)
	}
	if err := c.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := s.inUse(t, feature); got != 0 {
		t.Errorf("after exit %d seats are in use", got)
	}
}

// testHTTPReconnect repeats a checkout over new HTTP connections, with the session's ID and secret. It must return the existing
// lease.
func testHTTPReconnect(t *testing.T, s *testCluster, feature string, count int) {
	w := newFaultyLink(t, s)
	web := s.newWebSession(t, feature, w.dial)
	first := web.checkout(t, feature, count)
	if n := w.cutConnections(); n == 0 {
		t.Fatal("there was no connection to cut")
	}
	elapse(t, shortHeartbeat*3/2)
	before := w.allowNewConnections()
	web.reconnect(w.dial)
	for range 2 { // each checkout has a new sequence number
		if again := web.checkout(t, feature, count); again.Id != first.Id || again.FencingToken != first.FencingToken {
			t.Errorf("lease %d token %d, want %d token %d", again.Id, again.FencingToken, first.Id, first.FencingToken)
		}
	}
	if len(w.clientAddrsAfter(before)) == 0 {
		t.Error("the client did not reconnect from a new port")
	}
	if got, r := web.renew(t); r != nil || len(got.Leases) != 1 || got.Leases[0].Id != first.Id {
		t.Errorf("renew returns %v %+v", got, r)
	}
	if got := s.inUse(t, feature); got != int32(count) {
		t.Errorf("%d seats in use, want %d", got, count)
	}
	if got, r := web.checkin(t); r != nil || len(got.Released) != 1 {
		t.Errorf("checkin returns %v %+v", got, r)
	}
	if got := s.inUse(t, feature); got != 0 {
		t.Errorf("after exit %d seats are in use", got)
	}
}

// testSDKLostResponse drops the response to a checkout. The SDK's retry must not take more seats.
func testSDKLostResponse(t *testing.T, s *testCluster, feature string, count int) {
	w := newFaultyLink(t, s)
	c, session := s.newSDKSession(t, feature, w.dial, client.SessionConfig{})
	if _, err := c.Status(t.Context(), false); err != nil { // connects to the leader
		t.Fatal(err)
	}
	w.dropResponses()
	got := make(chan error, 1)
	go func() {
		leases, err := session.Checkout(t.Context(), client.Item{Feature: feature, Count: count})
		if err == nil && (!leases[0].Valid() || leases[0].Count() != count) {
			err = fmt.Errorf("%d seats, %s", leases[0].Count(), leases[0].State())
		}
		got <- err
	}()
	s.waitInUse(t, feature, int32(count))
	w.allowNewConnections()
	if err := <-got; err != nil {
		t.Fatal(err)
	}
	if n := s.inUse(t, feature); n != int32(count) {
		t.Errorf("%d seats in use, want %d", n, count)
	}
	if err := c.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if n := s.inUse(t, feature); n != 0 {
		t.Errorf("after exit %d seats are in use", n)
	}
}

// testHTTPLostResponse drops the response to a checkout. A retry with the same sequence number must get the original result.
func testHTTPLostResponse(t *testing.T, s *testCluster, feature string, count int) {
	w := newFaultyLink(t, s)
	web := s.newWebSession(t, feature, w.dial)
	request := web.checkoutRequest(&pb.Item{Feature: feature, Count: int32(count)})
	// The request goes to the leader, because the link drops all responses, including a follower's redirect.
	leader := s.url(s.leader(t))
	// This request completes the TLS handshake before the link starts to drop responses.
	if _, err := post(t.Context(), web.http, leader, "/v1/preview", `{"feature":"`+feature+`"}`, &pb.PreviewResponse{}); err != nil {
		t.Fatal(err)
	}
	w.dropResponses()
	body, err := protojson.Marshal(request)
	if err != nil {
		t.Fatal(err)
	}
	ctx, hangUp := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		_, err := post(ctx, web.http, leader, "/v1/checkout", string(body), &pb.CheckoutResponse{})
		ended <- err
	}()
	s.waitInUse(t, feature, int32(count))
	hangUp()
	if err := <-ended; err == nil {
		t.Fatal("the response was not dropped")
	}
	w.allowNewConnections()
	web.reconnect(w.dial)
	var answer pb.CheckoutResponse
	if r := web.do(t, "/v1/checkout", request, &answer); r != nil {
		t.Fatalf("%+v", r)
	}
	if !answer.Replayed || len(answer.Leases) != 1 || answer.Leases[0].Count != int32(count) || answer.Leases[0].RemainingMs == 0 {
		t.Errorf("the repeated request returns %v", &answer)
	}
	if n := s.inUse(t, feature); n != int32(count) {
		t.Errorf("%d seats in use, want %d", n, count)
	}
	if _, r := web.checkin(t); r != nil {
		t.Errorf("checkin: %+v", r)
	}
	if n := s.inUse(t, feature); n != 0 {
		t.Errorf("after exit %d seats are in use", n)
	}
}

// testVanishedClient checks that the seats of a client that sends no heartbeats are reclaimed within the guaranteed cluster time,
// but not before the grace period is over. It calls meanwhile, if set, while the seats are still in use.
func testVanishedClient(t *testing.T, s *testCluster, feature string, meanwhile func()) {
	web, term := s.newWebSession(t, feature, nil), s.status(t).Term
	sent := time.Now()
	web.checkout(t, feature, 2)
	if meanwhile != nil {
		meanwhile()
	}
	s.waitInUse(t, feature, 0)
	free := time.Now()
	if early := sent.Add(shortTTL + shortGrace); free.Before(early) {
		t.Errorf("free after %s, before the TTL and grace period were over", free.Sub(sent))
	}
	held, reason := s.onlyEndedLease(t, feature)
	if bound := reclaimedWithin(shortProfile, s.status(t).Term-term); held < shortTTL+shortGrace || held > bound || reason != "missed_heartbeat" {
		t.Errorf("free %s after its last heartbeat (%s), want %s to %s", held, reason, shortTTL+shortGrace, bound)
	}
}

// testSDKCutOff checks that an SDK client that is cut off permanently considers its lease lost before the cluster frees the seat.
func testSDKCutOff(t *testing.T, s *testCluster) {
	const feature = "gone-sdk"
	w := newFaultyLink(t, s)
	_, session := s.newSDKSession(t, feature, w.dial, client.SessionConfig{})
	before := s.status(t)
	held := mustCheckout(t, session, feature, 2)
	lost := held.Lost()
	w.cutConnections()
	cut := s.status(t)
	s.waitInUse(t, feature, 0)
	if held.Valid() {
		t.Error("the seat is free but its holder still considers the lease valid")
	}
	select {
	case <-lost:
	default:
		t.Error("the holder was not notified")
	}
	if held.Reason() != lease.Reason(lease.ReleasedMissedHeartbeat.String()) {
		t.Errorf("reason %q", held.Reason())
	}
	lasted, _ := s.onlyEndedLease(t, feature)
	after := lasted - time.Duration(cut.ClusterTimeMs-before.ClusterTimeMs)*time.Millisecond
	if bound := reclaimedWithin(shortProfile, s.status(t).Term-before.Term); after > bound {
		t.Errorf("free only %s after the cut, want within %s", after, bound)
	}
}
