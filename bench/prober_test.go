package bench

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/bench/load"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// lossyServer is a mock server that records every request and fails the responses that a test selects.
type lossyServer struct {
	pb.UnimplementedSeatsServer
	mu    sync.Mutex
	lose  []codes.Code // status codes of the next responses; OK delivers the response
	asked []string
}

func (f *lossyServer) next(what string, seq uint64, session string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.asked = append(f.asked, fmt.Sprint(what, " ", seq, " ", session[:4]))
	if len(f.lose) == 0 {
		return nil
	}
	code := f.lose[0]
	f.lose = f.lose[1:]
	return status.Error(code, "lost")
}

func (f *lossyServer) Checkout(_ context.Context, r *pb.CheckoutRequest) (*pb.CheckoutResponse, error) {
	return &pb.CheckoutResponse{Leases: []*pb.Lease{{Id: 7, FencingToken: 8}}}, f.next("checkout", r.Seq, r.SessionId)
}

func (f *lossyServer) Checkin(_ context.Context, r *pb.CheckinRequest) (*pb.CheckinResponse, error) {
	if len(r.Refs) != 1 || r.Refs[0].Id != 7 {
		return nil, status.Error(codes.Internal, "not the lease that was granted")
	}
	return &pb.CheckinResponse{}, f.next("checkin", r.Seq, r.SessionId)
}

// The benchmark's probing client must retry a request with its original sequence number. Otherwise each response that is lost
// when a node is killed would leak a seat, until no seats are left.
func TestProberRetriesWithTheSameSequenceNumber(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s, f := grpc.NewServer(), &lossyServer{lose: []codes.Code{codes.Unavailable, codes.DeadlineExceeded, codes.OK, codes.Canceled, codes.OK}}
	pb.RegisterSeatsServer(s, f)
	go func() { _ = s.Serve(l) }()
	defer s.Stop()
	w := &Wire{target: &Target{Addresses: []string{l.Addr().String()}, Tenants: []string{"a"}, Feature: "seat"}, conns: 1, byAddr: map[string][]*grpc.ClientConn{}}
	defer w.Close()
	p := w.newProber(0, 1)
	for range 6 {
		_ = p.try(t.Context())
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	id := p.h.id[:4]
	want := []string{"checkout 1 " + id, "checkout 1 " + id, "checkout 1 " + id, "checkin 2 " + id, "checkin 2 " + id, "checkout 3 " + id}
	if !slices.Equal(f.asked, want) {
		t.Errorf("asked %q, want %q", f.asked, want)
	}
}

func TestFailoverBenchmarkListsClientErrorsWhenItTimesOut(t *testing.T) {
	a := newFirstAck()
	a.failed(&load.Reasoned{Reason: "before_the_kill"})
	a.expect(time.Now())
	// The failover ends with the first successful checkout that was sent after the leader was killed. This checkout was sent
	// earlier, so it must be ignored.
	a.acked(time.Now().Add(-time.Minute))
	for range 3 {
		a.failed(&load.Reasoned{Reason: "sessions_exceeded", Err: errors.New("as many as may share it do")})
	}
	_, err := a.wait(t.Context(), time.Millisecond)
	if err == nil || !strings.Contains(err.Error(), "sessions_exceeded (3 times); last error: sessions_exceeded: as many as may share it do") || strings.Contains(err.Error(), "before_the_kill") {
		t.Errorf("error %v", err)
	}
	a.acked(time.Now().Add(time.Minute))
	if took, err := a.wait(t.Context(), time.Minute); err != nil || took <= 0 {
		t.Errorf("%v, %v", took, err)
	}
}
