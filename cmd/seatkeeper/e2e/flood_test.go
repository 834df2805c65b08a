//go:build linux

package e2e

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// memoryMiB returns the memory that a node's Go runtime has obtained from the operating system. The value never
// decreases, and does not include the race detector's overhead.
func (s *testCluster) memoryMiB(t *testing.T, n *dev.Node) int {
	t.Helper()
	taken, err := strconv.ParseFloat(strings.TrimSpace(textBetween(s.get(t, n, "/metrics"), "\ngo_memstats_sys_bytes ", "\n")), 64)
	if err != nil {
		t.Fatal(err)
	}
	return int(taken) >> 20
}

// floodMemory is the most memory, in MiB, that all floods together may cost a node. The node's limits allow 128 Raft
// connections that have not completed the handshake, 64 gossip streams of 256 KiB, about 2,000 API connections with 50
// KiB of buffers and one request each, and 16 bodies of 1 MiB. The total is doubled for the garbage collector.
const floodMemory = 256

// startNormalClient starts a well-behaved client that checks a seat out and in until stop is called. A denial fails the test.
func (s *testCluster) startNormalClient(t *testing.T) (stop func() (cycles int, slowest time.Duration)) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	var cycles int
	var slowest time.Duration
	go func() {
		defer close(ended)
		w := s.newWebSession(t, "quiet", nil)
		for try := 0; ctx.Err() == nil; {
			begun := time.Now()
			var held pb.CheckoutResponse
			ask := fmt.Sprintf(`{"feature":"cad","user":"quiet","host":"ws-%d"}`, cycles+try) // a lost response still holds a seat
			refusal, err := post(ctx, w.http, s.url(s.Nodes[try%3]), "/v1/checkout", ask, &held)
			if ctx.Err() != nil {
				return
			}
			if err != nil || refusal != nil && (refusal.Reason == "not_leader" || refusal.Reason == "unknown_outcome") {
				try++ // on a busy machine, the leader can change
				continue
			}
			if refusal != nil {
				t.Errorf("the normal client's checkout was denied: %+v", refusal)
				return
			}
			body := fmt.Sprintf(`{"session_id":%q,"session_secret":%q}`, held.Session.Id, held.Session.Secret)
			if refusal, err := post(ctx, w.http, s.url(s.Nodes[try%3]), "/v1/checkin", body, &pb.CheckinResponse{}); refusal != nil && refusal.Reason == "overloaded" {
				t.Errorf("the normal client's check-in was denied: %+v %v", refusal, err)
			}
			cycles++
			slowest = max(slowest, time.Since(begun))
		}
	}()
	return func() (int, time.Duration) {
		cancel()
		<-ended
		return cycles, slowest
	}
}

// The test sends the leader 100,000 malformed requests, floods of connections, frames and packets, slow requests and
// gigabyte bodies, all at once. The leader's memory must stay bounded, and a normal client must still be served.
func TestFloodsOnAllPortsUseBoundedMemoryAndDoNotStarveClients(t *testing.T) {
	skipIfShort(t)
	s := startCluster(t, plain(), withFeatures(sampleFeature("cad", 100, longTTLProfile))) // the floods use raw sockets
	target := s.leader(t)
	before := s.memoryMiB(t, target)
	stop := s.startNormalClient(t)
	stopSlow := []func(){
		startSlowSenders(t, target.API, 200, "POST /v1/checkout HTTP/1.1\r\nHost: x\r\nX-Slow: "),
		startSlowSenders(t, target.API, 200, "POST /v1/checkout HTTP/1.1\r\nHost: x\r\nContent-Length: 900000\r\n\r\n{"),
		startSlowSenders(t, target.API, 200, http2Preface[:20]),
		startSlowSenders(t, target.API, 100, "\x16\x03\x01\x02"),
		startSlowSenders(t, target.Raft, 150, "seatkeeper-raft 1 "),
		startSlowSenders(t, target.Gossip, 80, "\xf4"),
	}
	var sent atomic.Int64
	var g errgroup.Group
	began := time.Now()
	flood := func(what string, f func() error) {
		g.Go(func() error {
			if err := f(); err != nil {
				return fmt.Errorf("%s: %w", what, err)
			}
			return nil
		})
	}
	for range 4 {
		flood("JSON", func() error { return floodJSON(target.API, 15_000, &sent) })
		flood("gRPC", func() error { return floodGRPC(target.API, 5_000, &sent) })
	}
	for what, addr := range map[string]string{"API": target.API, "Raft": target.Raft, "gossip": target.Gossip} {
		flood("garbage to "+what, func() error { return floodRaw(addr, 700, &sent) })
	}
	flood("packets", func() error { return floodPackets(target.Gossip, 20_000, &sent) })
	reset := http2Frame(3, 0, 0, []byte{0, 0, 0, 8})
	for what, next := range map[string]func(i int) []byte{
		"pings":    func(int) []byte { return http2Frame(6, 0, 0, make([]byte, 8)) },
		"settings": func(int) []byte { return http2Frame(4, 0, 0, nil) },
		"rapid resets": func(i int) []byte {
			id := uint32(2*i + 1)
			reset := append([]byte{}, reset...)
			reset[5], reset[6], reset[7], reset[8] = byte(id>>24), byte(id>>16), byte(id>>8), byte(id)
			return append(http2Frame(1, 4, id, checkoutHeaders), reset...)
		},
		"unfinished streams": func(i int) []byte { return http2Frame(1, 4, uint32(2*i+1), checkoutHeaders) },
		"endless headers":    func(i int) []byte { return http2Frame(9, 0, 1, make([]byte, 1000)) },
	} {
		for range 3 {
			flood(what, func() error { return floodFrames(target.API, next) })
		}
	}
	for range 4 {
		flood("a gigabyte", func() error { return sendGigabyte(t.Context(), target.API) })
	}
	if err := g.Wait(); err != nil {
		t.Error(err)
	}
	for _, stop := range stopSlow {
		stop()
	}
	cycles, slowest := stop()
	lasted := time.Since(began)
	peak := s.memoryMiB(t, target)
	t.Logf("%d malformed requests; %d MiB before, %d MiB at most; the normal client made %d rounds in %s, the slowest took %s", sent.Load(), before, peak, cycles, lasted, slowest)
	if n := sent.Load(); n < 100_000 {
		t.Errorf("%d malformed requests were sent, want 100,000", n)
	}
	if peak-before > floodMemory {
		t.Errorf("the floods cost %d MiB, want at most %d", peak-before, floodMemory)
	}
	if cycles < 5 || slowest > lasted/2 { // the client must not have to wait until the floods end
		t.Errorf("the normal client made %d rounds in %s, the slowest took %s", cycles, lasted, slowest)
	}
	s.checkout(t, "cad", "after", "ws1")
	s.waitForSameState(t)
}

// sendGigabyte sends a chunked body of a gigabyte, which must be refused early.
func sendGigabyte(ctx context.Context, addr string) error {
	body := &gigabyteBody{}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+addr+"/v1/checkout", body)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err == nil {
		resp.Body.Close()
		if resp.StatusCode != http.StatusRequestEntityTooLarge {
			return fmt.Errorf("got status %s", resp.Status)
		}
	}
	if n := body.bytesRead.Load(); n > 64<<20 {
		return fmt.Errorf("%d bytes were read (%v)", n, err)
	}
	return nil
}
