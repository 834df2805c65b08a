package rpc

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/admission"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	sdk "github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// BenchmarkIntercept measures the overhead that the interceptor adds to every call.
func BenchmarkIntercept(b *testing.B) {
	s, err := New(Config{Node: newFakeNode(b)})
	if err != nil {
		b.Fatal(err)
	}
	ctx := peer.NewContext(context.Background(), &peer.Peer{Addr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}})
	req := &pb.CheckoutRequest{SessionId: "0123456789abcdef0123456789abcdef", Feature: "cad"}
	info := &grpc.UnaryServerInfo{FullMethod: pb.Seats_Checkout_FullMethodName}
	b.ReportAllocs()
	for b.Loop() {
		if _, err := s.intercept(ctx, req, info, func(ctx context.Context, req any) (any, error) { return req, nil }); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkRefusal measures the cost of a call that is refused as overloaded.
func BenchmarkRefusal(b *testing.B) {
	s, err := New(Config{Node: &fakeNode{}, Limits: admission.Limits{InFlight: 1, ClientInFlight: 1}})
	if err != nil {
		b.Fatal(err)
	}
	info := &grpc.UnaryServerInfo{FullMethod: pb.Seats_Renew_FullMethodName}
	full := apierror.Overloaded("full")
	b.ReportAllocs()
	for b.Loop() {
		if _, err := s.intercept(context.Background(), &pb.RenewRequest{}, info, func(context.Context, any) (any, error) { return nil, full }); err == nil {
			b.Fatal("not refused")
		}
	}
}

// BenchmarkPipeline measures a checkout and its check-in by five clients, once over one shared stream and once with unary
// calls. The result includes the client, the server and one ledger, but no replication.
func BenchmarkPipeline(b *testing.B) {
	for name, streamed := range map[string]bool{"streamed": true, "unary": false} {
		b.Run(name, func(b *testing.B) { benchCycles(b, streamed) })
	}
}

func benchCycles(b *testing.B, streamed bool) {
	node := newFakeNode(b)
	a := startAPI(b, node, nil)
	cc := a.dial(b)
	var seats seatsCaller = pb.NewSeatsClient(cc)
	if streamed {
		p := sdk.OpenPipeline(b.Context(), cc)
		defer p.Close()
		seats = p
	}
	const clients = 5 // few enough that the pool's ten seats never run out
	b.ReportAllocs()
	var left atomic.Int64
	left.Store(int64(b.N))
	var all sync.WaitGroup
	b.ResetTimer()
	for c := range clients {
		all.Go(func() {
			id, seq := fmt.Sprintf("%032x", c+1), uint64(0)
			for left.Add(-1) >= 0 {
				seq++
				got, err := seats.Checkout(b.Context(), &pb.CheckoutRequest{Feature: "cad", User: "ann", Host: id, SessionId: id, SessionSecret: id, Incarnation: 1, Seq: seq})
				if err != nil {
					b.Error(err)
					return
				}
				seq++
				if _, err = seats.Checkin(b.Context(), &pb.CheckinRequest{SessionId: id, SessionSecret: id, Incarnation: 1, Seq: seq,
					Refs: []*pb.LeaseRef{{Id: got.Leases[0].Id, FencingToken: got.Leases[0].FencingToken}}}); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
}

// BenchmarkSession measures a checkout and its check-in through SDK sessions, without replication.
func BenchmarkSession(b *testing.B) {
	a := startAPI(b, newFakeNode(b), nil)
	c, err := sdk.New(sdk.Config{Addresses: []string{a.addr}})
	if err != nil {
		b.Fatal(err)
	}
	defer c.Close(context.Background())
	const sessions = 5 // few enough that the pool's ten seats never run out
	b.ReportAllocs()
	var left atomic.Int64
	left.Store(int64(b.N))
	var all sync.WaitGroup
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	for i := range sessions {
		s, err := c.OpenSession(ctx, sdk.SessionConfig{Principal: lease.Principal{User: "ann", Host: fmt.Sprint("ws", i)}})
		if err != nil {
			b.Fatal(err)
		}
		all.Go(func() {
			for left.Add(-1) >= 0 {
				leases, err := s.Checkout(ctx, sdk.Item{Feature: "cad"})
				if err == nil {
					err = leases[0].CheckIn(ctx)
				}
				if err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
}

// BenchmarkRenew measures a unary heartbeat. The result includes the client and the server, but no replication.
func BenchmarkRenew(b *testing.B) {
	node := newFakeNode(b)
	a := startAPI(b, node, nil)
	seats := pb.NewSeatsClient(a.dial(b))
	const clients = 5
	b.ReportAllocs()
	var left atomic.Int64
	left.Store(int64(b.N))
	var all sync.WaitGroup
	for c := range clients {
		id := fmt.Sprintf("%032x", c+1)
		if _, err := seats.Checkout(b.Context(), &pb.CheckoutRequest{Feature: "cad", User: "ann", Host: id, SessionId: id, SessionSecret: id, Incarnation: 1, Seq: 1}); err != nil {
			b.Fatal(err)
		}
	}
	b.ResetTimer()
	for c := range clients {
		all.Go(func() {
			id := fmt.Sprintf("%032x", c+1)
			for left.Add(-1) >= 0 {
				if _, err := seats.Renew(b.Context(), &pb.RenewRequest{SessionId: id, SessionSecret: id, Incarnation: 1}); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
}

type seatsCaller interface {
	Checkout(ctx context.Context, r *pb.CheckoutRequest, opts ...grpc.CallOption) (*pb.CheckoutResponse, error)
	Checkin(ctx context.Context, r *pb.CheckinRequest, opts ...grpc.CallOption) (*pb.CheckinResponse, error)
}

// BenchmarkCalls measures single calls with an access token, including the client and one ledger.
func BenchmarkCalls(b *testing.B) {
	node := newFakeNode(b)
	node.createToken(b, access.Token{Role: access.Admin})
	token := node.createToken(b, access.Token{Role: access.Client, Tenant: lease.DefaultTenant})
	ctx := withToken(b.Context(), token)
	a := startAPI(b, node, nil)
	conn := a.dial(b)
	const session = "0123456789abcdef0123456789abcdef"
	calls := []struct {
		name, method, route string
		request, response   proto.Message
	}{
		{"checkout", pb.Seats_Checkout_FullMethodName, "/v1/checkout",
			&pb.CheckoutRequest{Feature: "cad", User: "ann", Host: "ws", SessionId: session, SessionSecret: session, Seq: 1}, &pb.CheckoutResponse{}},
		{"heartbeat", pb.Seats_Renew_FullMethodName, "/v1/renew", &pb.RenewRequest{SessionId: session, SessionSecret: session}, &pb.RenewResponse{}},
	}
	for _, c := range calls {
		b.Run(c.name+"/grpc", func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if err := conn.Invoke(ctx, c.method, c.request, c.response); err != nil {
					b.Fatal(err)
				}
			}
		})
		b.Run(c.name+"/json", func(b *testing.B) {
			b.ReportAllocs()
			body := protojson.Format(c.request)
			for b.Loop() {
				r := httptest.NewRequest(http.MethodPost, c.route, strings.NewReader(body))
				r.Header.Set("Authorization", "Bearer "+token)
				w := httptest.NewRecorder()
				a.http.Handler.ServeHTTP(w, r)
				if w.Code != http.StatusOK {
					b.Fatal(w.Body)
				}
			}
		})
	}
}
