package rpc

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/listener"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// h2Client makes calls on one HTTP/2 connection. A response of more than 64 KiB stalls until it is read.
type h2Client struct {
	t         *testing.T
	base      string
	transport *http.Transport
	dials     atomic.Int64
}

func newH2Client(t *testing.T, a *api) *h2Client {
	c := &h2Client{t: t, base: "http://" + a.addr}
	c.transport = &http.Transport{Protocols: new(http.Protocols), MaxConnsPerHost: 1,
		HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10, StrictMaxConcurrentRequests: true},
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			c.dials.Add(1)
			return new(net.Dialer).DialContext(ctx, network, address)
		}}
	c.transport.Protocols.SetUnencryptedHTTP2(true)
	t.Cleanup(c.transport.CloseIdleConnections)
	c.get("/livez").Body.Close() // learns the server's limit on streams
	return c
}

func (c *h2Client) do(method, path string, body io.Reader, header ...string) (*http.Response, error) {
	r, err := http.NewRequestWithContext(c.t.Context(), method, c.base+path, body)
	if err != nil {
		return nil, err
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	return c.transport.RoundTrip(r)
}

// get returns a response whose body has not been read.
func (c *h2Client) get(path string, header ...string) *http.Response {
	c.t.Helper()
	response, err := c.do(http.MethodGet, path, nil, header...)
	if err != nil {
		c.t.Fatal(err)
	}
	return response
}

// uploads is a set of calls that have sent the beginning of their requests.
type uploads struct {
	rest   []*io.PipeWriter
	served atomic.Int64
	failed atomic.Int64
}

// beginUploads starts JSON previews, or gRPC checkouts if the header says so.
func (c *h2Client) beginUploads(calls int, begin []byte, header ...string) *uploads {
	path := "/v1/preview"
	if len(header) > 1 && header[1] == "application/grpc" {
		path = pb.Seats_Checkout_FullMethodName
	}
	u := &uploads{}
	for range calls {
		rest, w := io.Pipe()
		context.AfterFunc(c.t.Context(), func() { _ = w.CloseWithError(context.Canceled) })
		u.rest = append(u.rest, w)
		go func() {
			// The transport reports a reset only after it has interrupted its read by closing the body.
			body := struct {
				io.Reader
				io.Closer
			}{io.MultiReader(bytes.NewReader(begin), rest), rest}
			response, err := c.do(http.MethodPost, path, body, header...)
			if err == nil {
				_, err = io.Copy(io.Discard, response.Body)
			}
			if err == nil && response.StatusCode == http.StatusOK && response.Trailer.Get("Grpc-Status") == "" {
				u.served.Add(1)
			} else {
				u.failed.Add(1)
			}
		}()
	}
	return u
}

// wantServed finishes JSON uploads one at a time.
func (u *uploads) wantServed(t *testing.T) {
	t.Helper()
	for i, w := range u.rest {
		if u.failed.Load() > 0 {
			break
		}
		_, _ = io.WriteString(w, `"feature":"cad","user":"ann","host":"ws"}`)
		_ = w.Close()
		if i%16 == 15 || i == len(u.rest)-1 {
			eventually(t, "the uploads end", func() bool { return u.served.Load()+u.failed.Load() > int64(i) })
		}
	}
	if n := u.failed.Load(); n > 0 {
		t.Errorf("%d of %d slow calls failed", n, len(u.rest))
	}
}

func awaitWaits(t *testing.T, a *api, n int64) {
	t.Helper()
	eventually(t, "the number of waiting calls", func() bool { return a.waits.Load() == n })
}

func awaitNoReservedMemory(t *testing.T, a *api) {
	t.Helper()
	eventually(t, "all reserved memory is free again", func() bool { return a.ReservedMemory() == 0 })
}

func TestSlowCallWithATokenReturnsItsMemoryToItsTenant(t *testing.T) {
	node := newFakeNode(t)
	token := "Bearer " + node.createToken(t, access.Token{Role: access.Admin})
	a := startAPI(t, node, nil)
	a.waits.Add(uncheckedWaits)
	slow := newH2Client(t, a).beginUploads(3, []byte("{"), "Authorization", token)
	eventually(t, "the calls count toward their tenant's share", func() bool { return a.waitMemory.used() > 0 })
	slow.wantServed(t)
	awaitNoReservedMemory(t, a)
}

// floodCalls with floodBytes each exceed stalledMemory.
const floodCalls, floodBytes = 600, 5000

func TestFloodOnAProxysConnectionEndsOnlyTheStalledCallsWithoutAToken(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: opens hundreds of calls")
	}
	const forwardedFor = auth.ForwardedForKey
	for name, contentType := range map[string]string{"JSON": "application/json", "gRPC": "application/grpc"} {
		t.Run(name, func(t *testing.T) {
			node := newFakeNode(t)
			token := "Bearer " + node.createToken(t, access.Token{Role: access.Admin})
			a := startAPI(t, node, func(c *Config) {
				trustLoopback(c)
				c.Clients.Networks, _ = auth.ParseNetworks([]string{"10.1.0.0/16=default"})
			})
			proxy := newH2Client(t, a)
			proxy.get("/v1/whoami", "Authorization", token).Body.Close()
			proxy.beginUploads(uncheckedWaits, nil)
			awaitWaits(t, a, uncheckedWaits)
			withToken := proxy.beginUploads(20, []byte("{"), "Authorization", token, forwardedFor, "10.2.0.1")
			byNetwork := proxy.beginUploads(20, []byte("{"), forwardedFor, "10.1.0.1")
			awaitWaits(t, a, uncheckedWaits+40)

			begin := append(binary.BigEndian.AppendUint32([]byte{0}, floodBytes+1), make([]byte, floodBytes)...)
			flood := proxy.beginUploads(floodCalls, begin, "Content-Type", contentType, forwardedFor, "10.2.0.1")
			eventually(t, "the node ends stalled calls", func() bool { return flood.failed.Load() > floodCalls/4 })

			if got := proxy.get("/readyz", forwardedFor, "10.3.0.1"); got.StatusCode != http.StatusOK {
				t.Errorf("a health check: %s", got.Status)
			}
			withToken.wantServed(t)
			byNetwork.wantServed(t)
			if n := proxy.dials.Load(); n != 1 {
				t.Errorf("the proxy connected %d times", n)
			}
		})
	}
}

func TestClusterWithoutAuthenticationServesAConnectionFullOfSlowCalls(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: opens thousands of calls")
	}
	const calls = MaxStreams - 48
	a := startAPI(t, newFakeNode(t), nil)
	slow := newH2Client(t, a).beginUploads(calls, []byte("{"))
	awaitWaits(t, a, calls)
	if _, err := pb.NewPoliciesClient(a.dial(t)).PolicyCheck(t.Context(), &pb.PolicyCheckRequest{Policy: largestPolicy()}); err != nil {
		t.Errorf("a large request beside the slow calls: %v", err)
	}
	slow.wantServed(t)
	awaitWaits(t, a, 0)
	awaitNoReservedMemory(t, a)
}

func TestFullListEndsTheCallsOfTheCallerThatHasWaitedLongest(t *testing.T) {
	l := stalls{calls: map[*stall]struct{}{}}
	var ended []string
	add := func(name string, age time.Duration) *stall {
		call := &stall{caller: caller{conn: &listener.Peer{}, ip: name}, bytes: stalledMemory / 4, since: time.Now().Add(-age)}
		for other := range l.calls {
			if other.caller.ip == name {
				call.caller = other.caller
			}
		}
		call.end = func() { ended = append(ended, name) }
		l.add(call)
		return call
	}
	l.remove(add("finished", 9*time.Hour))
	oldest := add("oldest", 8*time.Hour)
	add("patient", 4*time.Hour)
	add("greedy", 3*time.Hour)
	add("greedy", 3*time.Hour)
	add("new", 0)
	l.remove(oldest)
	add("newer", 0)
	if got := strings.Join(ended, " "); got != "oldest greedy greedy" || l.bytes != 3*stalledMemory/4 {
		t.Errorf("ended %q, which leaves %d bytes", got, l.bytes)
	}
}

// A browser has more calls than each connection of a flood, and on a busy node they wait almost as long.
func TestFullListEndsTheCallsOfTheTenantThatHasWaitedLongest(t *testing.T) {
	const room = 16
	l := stalls{calls: map[*stall]struct{}{}}
	var ended []string
	add := func(name string, token *access.Token, calls int, age time.Duration) {
		from := caller{conn: &listener.Peer{}}
		for range calls {
			l.add(&stall{caller: from, token: token, bytes: stalledMemory / room, since: time.Now().Add(-age), end: func() { ended = append(ended, name) }})
		}
	}

	add("browser", nil, 4, 2*time.Hour)
	add("oldest", &access.Token{Tenant: "trial"}, 1, 4*time.Hour)
	for range room - 4 {
		add("flood", &access.Token{Tenant: "trial"}, 1, 3*time.Hour)
	}
	if got := strings.Join(ended, " "); got != "oldest" {
		t.Errorf("ended %q", got)
	}
}

// The calls that queue for the list count toward no limit yet, so a connection must not add to them.
func TestConnectionIsNotReadWhileItsCallWaitsToBeCounted(t *testing.T) {
	// A client that disables server push is served by net/http.
	for contentType, settings := range map[string][]http2.Setting{"application/json": {{ID: http2.SettingEnablePush}}, "application/grpc": nil} {
		t.Run(contentType, func(t *testing.T) {
			node := newFakeNode(t)
			node.createToken(t, access.Token{Role: access.Admin}) // turns on authentication
			a := startAPI(t, node, nil)
			a.waits.Add(uncheckedWaits)
			conn := dialHTTP2(t, a, settings...)
			frames := http2.NewFramer(conn, conn)
			unlock := sync.OnceFunc(a.stalls.mu.Unlock)
			a.stalls.mu.Lock()
			defer unlock()

			const calls = 200
			for call := range uint32(calls) {
				_ = frames.WriteHeaders(callHeaders(2*call+1, contentType))
				_ = conn.SetDeadline(time.Now().Add(200 * time.Millisecond))
				if awaitAcknowledgment(frames) == nil {
					_ = frames.WriteSettings()
					continue
				}
				unlock()
				_ = conn.SetDeadline(time.Now().Add(testTimeout))
				if err := awaitAcknowledgment(frames); err != nil {
					t.Errorf("the node did not resume reading: %v", err)
				}
				return
			}
			t.Errorf("the node started %d calls while it could count none", calls)
		})
	}
}

// awaitAcknowledgment reads frames until the node confirms that it has read a SETTINGS frame.
func awaitAcknowledgment(frames *http2.Framer) error {
	for {
		frame, err := frames.ReadFrame()
		if settings, ok := frame.(*http2.SettingsFrame); err != nil || ok && settings.IsAck() {
			return err
		}
	}
}

func TestUnfinishedGRPCRequestTimesOut(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	a.messageTimeout = 10 * time.Millisecond
	results, cancel := openGRPCStreams(t, a, 3, "", []byte{0, 0, 0, 0, 9, 1})
	defer cancel()
	wantResults(t, results, 3, codes.DeadlineExceeded)

	conn := a.dial(t)
	for _, method := range []string{pb.Seats_Checkout_FullMethodName, pb.Operator_SnapshotSave_FullMethodName, reflectionpb.ServerReflection_ServerReflectionInfo_FullMethodName} {
		stream, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
		if err != nil {
			t.Fatal(err)
		}
		if err := stream.RecvMsg(&pb.CheckoutResponse{}); status.Code(err) != codes.DeadlineExceeded {
			t.Errorf("%s: %v", method, err)
		}
	}
	awaitWaits(t, a, 0)
}

func TestGRPCResponseWithoutATokenWaitsUntilItIsRead(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	a.messageTimeout = 24 * time.Hour
	if _, err := healthpb.NewHealthClient(a.dial(t)).Check(t.Context(), &healthpb.HealthCheckRequest{}); err != nil {
		t.Fatal(err)
	}
	awaitWaits(t, a, 0)
	conn := checkHealthWithoutAWindow(t, a)
	awaitWaits(t, a, 1)
	conn.Close()
	awaitWaits(t, a, 0)
}

func TestUnreadGRPCResponseWithoutATokenClosesItsConnection(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	a.messageTimeout = 50 * time.Millisecond
	eventually(t, "the node closes the connection", func() bool { // on a busy machine, the request can time out instead
		conn := checkHealthWithoutAWindow(t, a)
		_ = conn.SetDeadline(time.Now().Add(time.Second))
		_, err := io.Copy(io.Discard, conn)
		return err == nil
	})
}

// checkHealthWithoutAWindow makes a call on a direct gRPC connection that lets the node send no response.
func checkHealthWithoutAWindow(t *testing.T, a *api) net.Conn {
	conn := dialHTTP2(t, a, http2.Setting{ID: http2.SettingInitialWindowSize})
	var request bytes.Buffer
	frames := http2.NewFramer(&request, nil)
	_ = frames.WriteHeaders(callHeaders(1, "application/grpc"))
	_ = frames.WriteData(1, true, make([]byte, messagePrefix))
	if _, err := request.WriteTo(conn); err != nil {
		t.Fatal(err)
	}
	return conn
}

// dialHTTP2 opens a connection, and sends the preface and the settings.
func dialHTTP2(t *testing.T, a *api, settings ...http2.Setting) net.Conn {
	conn, err := net.Dial("tcp", a.addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(testTimeout))
	request := bytes.NewBufferString(http2.ClientPreface)
	_ = http2.NewFramer(request, nil).WriteSettings(settings...)
	if _, err := request.WriteTo(conn); err != nil {
		t.Fatal(err)
	}
	return conn
}

// callHeaders begins a call to the path of gRPC's health check.
func callHeaders(stream uint32, contentType string) http2.HeadersFrameParam {
	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	for _, field := range [][2]string{{":method", "POST"}, {":scheme", "http"}, {":path", healthpb.Health_Check_FullMethodName}, {":authority", "x"}, {"content-type", contentType}} {
		_ = encoder.WriteField(hpack.HeaderField{Name: field[0], Value: field[1], Sensitive: true}) // not added to the table
	}
	return http2.HeadersFrameParam{StreamID: stream, BlockFragment: block.Bytes(), EndHeaders: true}
}

func TestLargeResponsesCountTowardTheirTenantsShareUntilTheyAreWritten(t *testing.T) {
	node := newFakeNode(t)
	admin := withToken(t.Context(), node.createToken(t, access.Token{Role: access.Admin}))
	a := startAPI(t, node, nil)
	policy := &pb.Policy{}
	for i := range lease.MaxPolicyGroups {
		policy.Groups = append(policy.Groups, &pb.PolicyGroup{Name: fmt.Sprintf("%0120d", i), Members: []string{strings.Repeat("a", 120)}})
	}
	tokens := map[string]string{}
	for _, tenant := range []string{"greedy", "greedy too", "other"} {
		tokens[tenant] = "Bearer " + node.createToken(t, access.Token{Role: access.Viewer, Tenant: tenant})
		if _, err := pb.NewPoliciesClient(a.dial(t)).PolicyApply(admin, &pb.PolicyApplyRequest{Tenant: tenant, Policy: policy}); err != nil {
			t.Fatal(err)
		}
	}
	c := newH2Client(t, a)
	// leaveUnread requests policies until one is refused.
	leaveUnread := func(tenant string) (unread []*http.Response) {
		for range 200 {
			got := c.get("/v1/policy", "Authorization", tokens[tenant])
			if got.StatusCode != http.StatusOK {
				text, _ := io.ReadAll(got.Body)
				if !strings.Contains(string(text), string(lease.Overloaded)) || got.Header.Get("Retry-After") == "" {
					t.Errorf("%s: %s", got.Status, text)
				}
				return unread
			}
			unread = append(unread, got)
		}
		t.Fatalf("%s has %d unread responses", tenant, len(unread))
		return nil
	}
	unread := leaveUnread("greedy")
	leaveUnread("greedy too")
	if n := len(leaveUnread("other")); n != 1 {
		t.Errorf("while two tenants fill the limit, a third gets %d large responses, want 1", n)
	}
	if held := int(unread[0].ContentLength) * len(unread); held < a.responseMemory.share() || held > responseMemory {
		t.Errorf("a tenant was refused while its responses held %d bytes", held)
	}
	if got := c.get("/v1/whoami", "Authorization", tokens["greedy"]); got.StatusCode != http.StatusOK {
		t.Errorf("a small response: %s", got.Status)
	}
	for _, response := range unread {
		if _, err := io.Copy(io.Discard, response.Body); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "the written responses free their memory", func() bool { return len(leaveUnread("greedy")) > 0 })
}

func TestOnlyLargeResponseOfATenantIsAdmittedWhateverItsSize(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	first, second := &claim{s: a.Server, ctx: t.Context()}, &claim{s: a.Server, ctx: t.Context()}
	if err := first.AddResponse(10 * responseMemory); err != nil {
		t.Fatal(err)
	}
	if second.AddResponse(smallResponse+1) == nil {
		t.Error("a second large response was admitted")
	}
	if err := second.AddResponse(smallResponse); err != nil {
		t.Errorf("a small response: %v", err)
	}
	first.Release()
	if err := second.AddResponse(10 * responseMemory); err != nil {
		t.Errorf("after the first response has been written: %v", err)
	}
}

func TestSlowCallWithANodesCertificateIsNeverEndedToMakeRoom(t *testing.T) {
	node := newFakeNode(t)
	node.createToken(t, access.Token{Role: access.Admin})
	ca := newPKI(t)
	a := startAPI(t, node, ca.serve(tls.VerifyClientCertIfGiven))
	a.waits.Add(uncheckedWaits)
	for i, isNode := range []bool{true, false} {
		conn, err := grpc.NewClient(a.addr, grpc.WithTransportCredentials(credentials.NewTLS(ca.client(ca.sign("n2", isNode)))))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ClientStreams: true}, healthpb.Health_Check_FullMethodName); err != nil {
			t.Fatal(err)
		}
		awaitWaits(t, a, int64(uncheckedWaits+i+1))
	}
	eventually(t, "only the client's call can be ended", func() bool {
		a.stalls.mu.Lock()
		defer a.stalls.mu.Unlock()
		for call := range a.stalls.calls {
			if a.auth.IsMember(call.caller.conn) {
				t.Fatal("the node's call can be ended")
			}
		}
		return len(a.stalls.calls) == 1
	})
}
