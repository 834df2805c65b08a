//go:build linux

package e2e

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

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

// floodMemory is the most memory, in MiB, that docs/reference/security.md allows a node to use for abusive traffic.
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
			// Use a new host name for each attempt, because an earlier attempt may hold a seat even if its response was lost.
			ask := fmt.Sprintf(`{"feature":"cad","user":"quiet","host":"ws-%d"}`, cycles+try)
			refusal, err := post(ctx, w.http, s.url(s.Nodes[try%3]), "/v1/checkout", ask, &held)
			if ctx.Err() != nil {
				return
			}
			if err != nil || refusal != nil && (refusal.Reason == "not_leader" || refusal.Reason == "unknown_outcome") {
				try++ // retry on the next node, because the leader may have changed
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
func TestLeaderServesClientsWithBoundedMemoryDuringATrafficFlood(t *testing.T) {
	skipIfShort(t)
	// TLS is off, because the test floods the ports through raw sockets.
	s := startCluster(t, plain(), withFeatures(sampleFeature("cad", 100, longTTLProfile)))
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
	if cycles < 5 || slowest > lasted/2 { // the well-behaved client must get seats during the flood of abusive traffic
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

// The helpers below simulate abusive clients. Each one either finishes by itself or returns a function that stops it.

func dialWithDeadline(addr string) (net.Conn, error) {
	conn, err := net.DialTimeout("tcp", addr, waitTimeout)
	if err == nil {
		err = conn.SetDeadline(time.Now().Add(waitTimeout))
	}
	return conn, err
}

// malformedJSON are request bodies that are each invalid in a different way.
var malformedJSON = []string{
	`{"feature":`, `[]`, `nul`, `{"feature":{"a":1}}`, `{"count":"many","feature":"cad"}`, `{"unknown":1}`, "\xff\xfe\x00", `{"feature":"a\u0000b"}`,
	`{"items":[{"feature":1e400}]}`, strings.Repeat("[", 2000), `{"session_id":"../../x","session_secret":[],"seq":-1}`, `{"seq":18446744073709551616}`,
}

// floodJSON sends n malformed requests, pipelined over a series of connections. Every response must have a 4xx status.
func floodJSON(addr string, n int, sent *atomic.Int64) error {
	paths := []string{"/v1/checkout", "/v1/renew", "/v1/checkin", "/v1/kill", "/v1/policy", "/v1/nowhere"}
	for n > 0 {
		conn, err := dialWithDeadline(addr)
		if err != nil {
			return err
		}
		part := min(n, 500)
		n -= part
		go func() {
			w := bufio.NewWriter(conn)
			for i := range part {
				body := malformedJSON[i%len(malformedJSON)]
				fmt.Fprintf(w, "POST %s HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", paths[i%len(paths)], len(body), body)
			}
			_ = w.Flush()
		}()
		r := bufio.NewReader(conn)
		for i := range part {
			resp, err := http.ReadResponse(r, nil)
			if err != nil {
				return fmt.Errorf("response %d: %w", i, err)
			}
			_, _ = io.Copy(io.Discard, resp.Body)
			sent.Add(1)
			if resp.StatusCode < 400 || resp.StatusCode >= 500 {
				return fmt.Errorf("%q to %s returned %s", malformedJSON[i%len(malformedJSON)], paths[i%len(paths)], resp.Status)
			}
		}
		conn.Close()
	}
	return nil
}

// rawCodec is a gRPC codec that sends bytes without encoding them.
type rawCodec struct{}

func (rawCodec) Marshal(v any) ([]byte, error) { return *v.(*[]byte), nil }
func (rawCodec) Unmarshal([]byte, any) error   { return nil }
func (rawCodec) Name() string                  { return "proto" }

// floodGRPC calls gRPC methods with bytes that are not valid protobuf messages.
func floodGRPC(addr string, n int, sent *atomic.Int64) error {
	conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDefaultCallOptions(grpc.ForceCodec(rawCodec{})))
	if err != nil {
		return err
	}
	defer conn.Close()
	methods := []string{pb.Seats_Checkout_FullMethodName, pb.Seats_Renew_FullMethodName, pb.Cluster_Kill_FullMethodName, "/seatkeeper.v1.Seats/Nothing", "/x/y"}
	r := rand.New(rand.NewPCG(1, uint64(n)))
	var g errgroup.Group
	g.SetLimit(8)
	for i := range n {
		body := make([]byte, 3+r.IntN(200))
		for k := range body {
			body[k] = 0xff // 0xff bytes do not form a valid protobuf field tag
		}
		g.Go(func() error {
			ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
			defer cancel()
			var none []byte
			err := conn.Invoke(ctx, methods[i%len(methods)], &body, &none)
			sent.Add(1)
			if c := status.Code(err); c != codes.Internal && c != codes.Unimplemented && c != codes.InvalidArgument {
				return fmt.Errorf("junk to %s: %w", methods[i%len(methods)], err)
			}
			return nil
		})
	}
	return g.Wait()
}

// floodRaw opens n connections and sends random bytes, on most of them after a valid protocol prefix.
func floodRaw(addr string, n int, sent *atomic.Int64) error {
	beginnings := []string{"", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "GET / HTTP/1.1\r\n", "\x16\x03\x01\x02\x00", "seatkeeper-raft 1 ", "\xf4\x15seatkeeper/seatkeeper"}
	r := rand.NewChaCha8([32]byte{byte(n)})
	for i := range n {
		conn, err := dialWithDeadline(addr)
		if err != nil {
			return err
		}
		bytes := make([]byte, 600)
		_, _ = r.Read(bytes)
		_, _ = io.WriteString(conn, beginnings[i%len(beginnings)])
		_, _ = conn.Write(bytes)
		sent.Add(1)
		conn.Close()
	}
	return nil
}

// floodPackets sends random UDP packets to a gossip port.
func floodPackets(addr string, n int, sent *atomic.Int64) error {
	conn, err := net.Dial("udp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	r := rand.NewChaCha8([32]byte{9})
	for i := range n {
		bytes := make([]byte, 1+i%2000)
		_, _ = r.Read(bytes)
		if i%2 == 0 {
			bytes = append([]byte("\xf4\x15seatkeeper/seatkeeper"), bytes...)
		}
		_, _ = conn.Write(bytes)
		sent.Add(1)
	}
	return nil
}

// http2Frame encodes one HTTP/2 frame.
func http2Frame(kind, flags byte, stream uint32, payload []byte) []byte {
	head := binary.BigEndian.AppendUint32(nil, uint32(len(payload))<<8|uint32(kind))
	head = append(head, flags)
	return append(binary.BigEndian.AppendUint32(head, stream), payload...)
}

const http2Preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

// checkoutHeaders is the HPACK header block that starts a gRPC checkout. It uses only the static table and literals.
var checkoutHeaders = func() []byte {
	path := pb.Seats_Checkout_FullMethodName
	block := append([]byte{0x83, 0x86, 0x04, byte(len(path))}, path...)
	block = append(block, 0x01, 1, 'x', 0x0f, 0x10, 16)
	block = append(block, "application/grpc"...)
	return append(block, "\x00\x02te\x08trailers"...)
}()

// floodFrames sends the HTTP/2 frames that next returns, until the server closes the connection or a deadline passes.
// It never reads from the connection.
func floodFrames(addr string, next func(i int) []byte) error {
	conn, err := dialWithDeadline(addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(2 * time.Second))
	w := bufio.NewWriterSize(conn, 16<<10)
	_, _ = w.WriteString(http2Preface)
	_, _ = w.Write(http2Frame(4, 0, 0, nil))
	for i := range 50_000 {
		if _, err := w.Write(next(i)); err != nil {
			return nil // as expected, the server closed the connection or stopped reading
		}
	}
	return nil
}

// startSlowSenders opens n connections that send the start of a request and then one byte at a time. The returned
// function closes them.
func startSlowSenders(t *testing.T, addr string, n int, begin string) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	var g errgroup.Group
	for range n {
		conn, err := dialWithDeadline(addr)
		if err != nil {
			cancel()
			t.Fatal(err)
		}
		_, _ = io.WriteString(conn, begin)
		g.Go(func() error {
			defer conn.Close()
			for {
				select {
				case <-ctx.Done():
					return nil
				case <-time.After(500 * time.Millisecond):
					if _, err := conn.Write([]byte("x")); err != nil {
						return nil
					}
				}
			}
		})
	}
	return func() { cancel(); _ = g.Wait() }
}

// gigabyteBody is a request body of 1 GiB that counts how many bytes were read from it.
type gigabyteBody struct{ bytesRead atomic.Int64 }

func (g *gigabyteBody) Read(p []byte) (int, error) {
	if g.bytesRead.Add(int64(len(p))) > 1<<30 {
		return 0, io.EOF
	}
	return len(p), nil
}
