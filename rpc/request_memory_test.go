package rpc

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"os"
	"reflect"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/gateway"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// fieldPath leads from a request to one of its fields.
type fieldPath []protoreflect.FieldDescriptor

// listsIn returns the paths of all repeated fields and maps in a message, at any depth.
func listsIn(message protoreflect.MessageDescriptor) (paths []fieldPath) {
	for i := range message.Fields().Len() {
		field := message.Fields().Get(i)
		if field.IsList() || field.IsMap() {
			paths = append(paths, fieldPath{field})
		}
		if field.Message() == nil || field.IsMap() {
			continue
		}
		for _, below := range listsIn(field.Message()) {
			paths = append(paths, append(fieldPath{field}, below...))
		}
	}
	return paths
}

// envelopeBytes leaves room in a body for the fields that enclose a list.
const envelopeBytes = 100

// protobuf returns a request of almost the given size, in which the list is filled with empty items.
func (path fieldPath) protobuf(size int) []byte {
	enclose := func(field protoreflect.FieldDescriptor, content []byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(nil, field.Number(), protowire.BytesType), content)
	}
	size -= envelopeBytes
	list := path[len(path)-1]
	item := enclose(list, nil)
	body := bytes.Repeat(item, size/len(item))
	if list.IsPacked() {
		body = enclose(list, make([]byte, size/8*8))
	}
	for i := len(path) - 2; i >= 0; i-- {
		body = enclose(path[i], body)
	}
	return body
}

// json is like protobuf.
func (path fieldPath) json(size int) []byte {
	size -= envelopeBytes
	list := path[len(path)-1]
	item := "0"
	switch list.Kind() {
	case protoreflect.MessageKind:
		item = "{}"
	case protoreflect.StringKind, protoreflect.BytesKind:
		item = `""`
	}
	body := "[" + strings.Repeat(item+",", size/(len(item)+1)) + item + "]"
	if list.IsMap() {
		var entries strings.Builder
		for i := 0; entries.Len() < size; i++ {
			fmt.Fprintf(&entries, `"%x":"0",`, i)
		}
		body = "{" + entries.String() + `"":"0"}`
	}
	for i := len(path) - 1; i >= 0; i-- {
		body = fmt.Sprintf("{%q:%s}", path[i].Name(), body)
		if i > 0 && path[i-1].IsList() {
			body = "[" + body + "]"
		}
	}
	return []byte(body)
}

// encodedCodec sends bytes as they are, and ignores the response.
type encodedCodec struct{}

func (encodedCodec) Marshal(v any) ([]byte, error) { return v.([]byte), nil }
func (encodedCodec) Unmarshal([]byte, any) error   { return nil }
func (encodedCodec) Name() string                  { return "proto" }

// sendEncoded sends one message to a method of any kind, and returns the first result.
func sendEncoded(ctx context.Context, conn *grpc.ClientConn, method string, body []byte, options ...grpc.CallOption) error {
	ctx, cancel := context.WithTimeout(ctx, testTimeout)
	defer cancel()
	options = append(options, grpc.ForceCodec(encodedCodec{}))
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method, options...)
	if err != nil {
		return err
	}
	_ = stream.SendMsg(body) // RecvMsg returns the reason for a failure
	_ = stream.CloseSend()
	return stream.RecvMsg(nil)
}

// routesWithBodies returns the paths of the POST routes, by the full name of their methods.
func routesWithBodies(t *testing.T) map[protoreflect.FullName]string {
	text, err := os.ReadFile("proto/gateway.yaml")
	if err != nil {
		t.Fatal(err)
	}
	routes := map[protoreflect.FullName]string{}
	for _, m := range regexp.MustCompile(`selector: ([^,]+),.*post: ([^,]+),`).FindAllStringSubmatch(string(text), -1) {
		routes[protoreflect.FullName(m[1])] = m[2]
	}
	if len(routes) != bytes.Count(text, []byte("post: ")) {
		t.Fatal("a POST route of proto/gateway.yaml was not recognized")
	}
	return routes
}

func allocatedBy(fn func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	fn()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// The figure includes the client's allocations and the buffers of both transports.
func TestCallWithoutATokenAllocatesLittleWhateverItsListsContain(t *testing.T) {
	const bound = gateway.MaxBody
	routes := routesWithBodies(t)
	for name, leading := range map[string]bool{"leader": true, "follower": false} {
		node := newFakeNode(t)
		node.createToken(t, access.Token{Role: access.Admin})
		node.set(func() { node.leading = leading })
		a := startAPI(t, node, nil)
		conn := a.dial(t)
		web := noRedirect(t)
		for _, method := range allAPIMethods() {
			// A field that no request has stands in for the lists of a method that has none.
			paths := append(listsIn(method.Input()), fieldPath{(&pb.CheckoutRequest{}).ProtoReflect().Descriptor().Fields().ByName("known_licenses")})
			for _, path := range paths {
				for _, size := range []int{gateway.MaxBody, 16 << 10} {
					what := fmt.Sprintf("%s: %s with %d bytes in %s", name, method.Name(), size, path[len(path)-1].FullName())
					message := path.protobuf(size)
					if n := allocatedBy(func() { _ = sendEncoded(t.Context(), conn, fullName(method), message) }); n > bound {
						t.Errorf("%s allocated %d KiB over gRPC", what, n>>10)
					}
					route, ok := routes[method.FullName()]
					if !ok {
						continue
					}
					text := string(path.json(size))
					if n := allocatedBy(func() { callWith(t, web, http.MethodPost, "http://"+a.addr+route, text) }); n > bound {
						t.Errorf("%s allocated %d KiB over JSON", what, n>>10)
					}
				}
			}
		}
	}
}

func checkoutItems() fieldPath {
	return fieldPath{(&pb.CheckoutRequest{}).ProtoReflect().Descriptor().Fields().ByName("items")}
}

func TestLargeRequestWithoutAValidTokenIsRefusedAsUnauthenticated(t *testing.T) {
	node := newFakeNode(t)
	node.createToken(t, access.Token{Role: access.Admin})
	a := startAPI(t, node, nil)
	conn := a.dial(t)
	unknown := access.Text([access.IDBytes]byte{99}, [access.SecretBytes]byte{99})
	for _, token := range []string{"", "nonsense", unknown} {
		ctx := t.Context()
		var header []string
		if token != "" {
			ctx = withToken(ctx, token)
			header = []string{"Authorization", "Bearer " + token}
		}
		if r := a.post(t, "/v1/checkout", string(checkoutItems().json(gateway.MaxBody)), header...); r.status != http.StatusUnauthorized {
			t.Errorf("token %q over JSON: %d %s", token, r.status, r.text)
		}
		for _, options := range [][]grpc.CallOption{nil, {grpc.UseCompressor(gzip.Name)}} {
			err := sendEncoded(ctx, conn, pb.Seats_Checkout_FullMethodName, checkoutItems().protobuf(gateway.MaxBody), options...)
			if status.Code(err) != codes.Unauthenticated {
				t.Errorf("token %q over gRPC: %v", token, err)
			}
		}
	}
}

func TestRequestWithTooManyItemsIsToldTheLimit(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	err := sendEncoded(t.Context(), a.dial(t), pb.Seats_Checkout_FullMethodName, checkoutItems().protobuf(gateway.MaxBody))
	if st := status.Convert(err); st.Code() != codes.InvalidArgument || !strings.Contains(st.Message(), "the limit of 36 MiB") {
		t.Errorf("the refusal is %v", err)
	}
}

// openGRPCStreams starts calls that send the given bytes and then nothing more. It returns their results, and a function
// that cancels them. The calls go through net/http, which can send a part of a message.
func openGRPCStreams(t *testing.T, a *api, calls int, token string, begin []byte) (results <-chan string, cancel func()) {
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	transport.MaxConnsPerHost = 1
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(transport.CloseIdleConnections)
	codesOf := make(chan string, calls)
	for range calls {
		silence, w := io.Pipe()
		context.AfterFunc(ctx, func() { _ = w.CloseWithError(ctx.Err()) })
		body := io.MultiReader(bytes.NewReader(begin), silence)
		r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+a.addr+pb.Seats_Checkout_FullMethodName, body)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Content-Type", "application/grpc")
		if token != "" {
			r.Header.Set("Authorization", "Bearer "+token)
		}
		go func() {
			if response, err := transport.RoundTrip(r); err == nil {
				_, _ = io.Copy(io.Discard, response.Body)
				codesOf <- response.Header.Get("Grpc-Status") + response.Trailer.Get("Grpc-Status")
			}
		}()
	}
	return codesOf, cancel
}

func wantResults(t *testing.T, results <-chan string, n int, code codes.Code) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	for i := range n {
		select {
		case got := <-results:
			if got != fmt.Sprint(int(code)) {
				t.Fatalf("a call ended with the code %s, want %d", got, code)
			}
		case <-ctx.Done():
			t.Fatalf("%d calls were refused, want at least %d", i, n)
		}
	}
}

// largestPolicy has as many items as the limits on a policy allow.
func largestPolicy() *pb.Policy {
	p := &pb.Policy{}
	for i := range lease.MaxPolicyGroups {
		group := &pb.PolicyGroup{Name: fmt.Sprintf("%x", i)}
		for c := 'A'; len(group.Members) < 150; c++ {
			group.Members = append(group.Members, string('a'+c%26))
		}
		p.Groups = append(p.Groups, group)
	}
	for range lease.MaxPolicyRules {
		p.Rules = append(p.Rules, &pb.PolicyRule{Kind: "exclude", WhoType: "user", Who: "u"})
	}
	return p
}

func TestStalledUploadsOfOneTenantLeaveRoomForOthersAndFreeTheirMemory(t *testing.T) {
	node := newFakeNode(t)
	node.createToken(t, access.Token{Role: access.Admin})
	greedy := node.createToken(t, access.Token{Role: access.Manager, Tenant: "greedy"})
	other := node.createToken(t, access.Token{Role: access.Manager, Tenant: "other"})
	a := startAPI(t, node, nil)
	results, cancel := openGRPCStreams(t, a, 100, greedy, binary.BigEndian.AppendUint32([]byte{0}, gateway.MaxBody))
	defer cancel()
	wantResults(t, results, 100-16, codes.ResourceExhausted)

	policies := pb.NewPoliciesClient(a.dial(t))
	large := &pb.PolicyCheckRequest{Policy: largestPolicy()}
	if _, err := policies.PolicyCheck(withToken(t.Context(), other), large); err != nil {
		t.Errorf("another tenant's large request: %v", err)
	}
	_, err := policies.PolicyCheck(withToken(t.Context(), greedy), large)
	if problem := apierror.ProblemOf(status.Convert(err)); problem.GetReason() != string(lease.Overloaded) {
		t.Errorf("a further large request of the same tenant: %v, want overloaded", err)
	}
	if _, err := policies.PolicyGet(withToken(t.Context(), greedy), &pb.PolicyGetRequest{}); err != nil {
		t.Errorf("a small request of the same tenant: %v", err)
	}
	cancel()
	eventually(t, "the canceled uploads free their memory", func() bool {
		_, err := policies.PolicyCheck(withToken(t.Context(), greedy), large)
		return err == nil
	})
}

func TestRequestsWithTheMostItemsThatTheLimitsAllowAreServed(t *testing.T) {
	node := newFakeNode(t)
	token := node.createToken(t, access.Token{Role: access.Admin})
	ctx := withToken(t.Context(), token)
	a := startAPI(t, node, nil)
	conn := a.dial(t)

	policy := &pb.PolicyApplyRequest{Policy: largestPolicy()}
	for _, options := range [][]grpc.CallOption{nil, {grpc.UseCompressor(gzip.Name)}} {
		if _, err := pb.NewPoliciesClient(conn).PolicyApply(ctx, policy, options...); err != nil {
			t.Errorf("the largest policy over gRPC: %v", err)
		}
	}
	text, err := protojson.Marshal(policy)
	if err != nil {
		t.Fatal(err)
	}
	if r := a.post(t, "/v1/policy", string(text), "Authorization", "Bearer "+token); r.status != http.StatusOK {
		t.Errorf("the largest policy over JSON: %d %s", r.status, r.text)
	}

	renew := &pb.RenewRequest{SessionId: strings.Repeat("ab", 16), SessionSecret: "secret"}
	for range lease.MaxLeasesPerSession {
		renew.Held = append(renew.Held, &pb.LeaseRef{Id: 1, FencingToken: 1})
	}
	message := &pb.PipelineRequest{}
	for message.SizeVT() < gateway.MaxBody-2*renew.SizeVT() {
		message.Calls = append(message.Calls, &pb.PipelineCall{Number: uint64(len(message.Calls)), Of: &pb.PipelineCall_Renew{Renew: renew}})
	}
	stream, err := pb.NewSeatsClient(conn).Pipeline(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for range 5 { // together, the messages exceed a tenant's share
		if err := stream.Send(message); err != nil {
			t.Fatal(err)
		}
		for left := len(message.Calls); left > 0; {
			response, err := stream.Recv()
			if err != nil {
				t.Fatalf("a full message on a pipeline: %v", err)
			}
			left -= len(response.Answers)
		}
	}
}

// The estimates are upper bounds only while no message has larger fields than they assume.
func TestEstimateCoversTheStructureOfEveryItem(t *testing.T) {
	for _, method := range allAPIMethods() {
		for _, path := range listsIn(method.Input()) {
			list := path[len(path)-1]
			if list.Message() == nil || list.IsMap() {
				continue
			}
			request := newRequest(t, method).(proto.Message)
			data := path.protobuf(10_000)
			if err := proto.Unmarshal(data, request); err != nil {
				t.Fatal(err)
			}
			parent := request.ProtoReflect()
			for _, field := range path[:len(path)-1] {
				if field.IsList() {
					parent = parent.Get(field).List().Get(0).Message()
				} else {
					parent = parent.Get(field).Message()
				}
			}
			items := parent.Get(list).List()
			used := items.Len() * int(reflect.TypeOf(items.Get(0).Message().Interface()).Elem().Size()+8)
			if estimate := wire.ItemMemory(data, request); estimate < used {
				t.Errorf("%s: the estimate is %d bytes, but the items use %d", list.FullName(), estimate, used)
			}
		}
	}
}

// slowReader is a node whose linearizable reads wait until the test lets them continue.
type slowReader struct {
	*fakeNode
	entered chan string // the tenant of each caller
	proceed chan struct{}
}

func (n slowReader) Read(ctx context.Context, fn func(*lease.Ledger)) (fsm.Status, error) {
	n.entered <- auth.CallerOf(ctx).Tenant()
	<-n.proceed
	return n.fakeNode.Read(ctx, fn)
}

func TestPolicyChecksRunOneAtATimeAndAWaitingCheckCanBeCanceled(t *testing.T) {
	node := slowReader{newFakeNode(t), make(chan string, 100), make(chan struct{})}
	node.createToken(t, access.Token{Role: access.Admin})
	busy := node.createToken(t, access.Token{Role: access.Viewer, Tenant: "busy"})
	other := node.createToken(t, access.Token{Role: access.Viewer, Tenant: "other"})
	a := startAPI(t, node.fakeNode, func(c *Config) {
		c.Node = node
		c.RequestTimeout = testTimeout
		c.AdmitWait = testTimeout
	})
	defer close(node.proceed)
	policies := pb.NewPoliciesClient(a.dial(t))
	check := func(ctx context.Context, token string) {
		_, _ = policies.PolicyCheck(withToken(ctx, token), &pb.PolicyCheckRequest{Text: new("{}")})
	}
	inFlight := func(want float64) {
		t.Helper()
		eventually(t, fmt.Sprint(want, " calls are in flight"), func() bool { return metricValue(t, a, "seatkeeper_rpc_in_flight") == want })
	}
	go check(t.Context(), busy)
	<-node.entered
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for range 3 {
		go check(ctx, busy)
	}
	inFlight(4)
	cancel()
	inFlight(1)
	if len(node.entered) > 0 {
		t.Error("a second check began before the first had finished")
	}
	go check(t.Context(), other)
	node.proceed <- struct{}{}
	if tenant := <-node.entered; tenant != "other" {
		t.Errorf("the next check is that of %q, want that of the other tenant", tenant)
	}
}

func TestRequestThatGetsNoTurnIsRefusedAsOverloadedBeforeItsDeadline(t *testing.T) {
	node := slowReader{newFakeNode(t), make(chan string, 100), make(chan struct{})}
	a := startAPI(t, node.fakeNode, func(c *Config) {
		c.Node = node
		c.RequestTimeout = time.Hour
		c.AdmitWait = 10 * time.Millisecond
	})
	defer close(node.proceed)
	policies := pb.NewPoliciesClient(a.dial(t))
	go func() { _, _ = policies.PolicyCheck(t.Context(), &pb.PolicyCheckRequest{Text: new("{}")}) }()
	<-node.entered
	if r := a.post(t, "/v1/licenses", `{"file":"AAAA"}`); r.status != http.StatusTooManyRequests {
		t.Errorf("%d %s, want overloaded", r.status, r.text)
	}
}

func TestLargeRequestWithoutATokenStillRenewsExemptSessions(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, nil)
	seats := pb.NewSeatsClient(a.dial(t))
	id := strings.Repeat("ab", 16)
	if _, err := seats.Checkout(t.Context(), &pb.CheckoutRequest{Feature: "cad", User: "ann", Host: "ws", SessionId: id, SessionSecret: id}); err != nil {
		t.Fatal(err)
	}
	node.createToken(t, access.Token{Role: access.Admin})
	renew := &pb.RenewRequest{SessionId: id, SessionSecret: id}
	for i := range lease.MaxLeasesPerSession {
		renew.Held = append(renew.Held, &pb.LeaseRef{Id: uint64(i + 1), FencingToken: 1})
	}
	if _, err := seats.Renew(t.Context(), renew); err != nil {
		t.Error(err)
	}
}
