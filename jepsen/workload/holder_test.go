package workload

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// lostCheckin is a mock service with one lease. It never responds to a check-in.
type lostCheckin struct {
	api
	lease *pb.Lease
}

func (s lostCheckin) Checkout(context.Context, *pb.CheckoutRequest) (*pb.CheckoutResponse, error) {
	return &pb.CheckoutResponse{Leases: []*pb.Lease{s.lease}}, nil
}

func (s lostCheckin) Renew(context.Context, *pb.RenewRequest) (*pb.RenewResponse, error) {
	return &pb.RenewResponse{Leases: []*pb.Lease{s.lease}}, nil
}

func (s lostCheckin) Checkin(context.Context, *pb.CheckinRequest) (*pb.CheckinResponse, error) {
	return nil, context.DeadlineExceeded
}

// Once a client has sent a check-in, it must no longer record that it holds the lease, even if the check-in's response is lost
// and a renewal still lists the lease.
func TestLeaseIsNotRecordedAsHeldAfterAnUnacknowledgedCheckin(t *testing.T) {
	for _, ids := range [][]uint64{{7}, nil} {
		ops := recorded(t, 5, func(r *Recorder) {
			service := lostCheckin{lease: &pb.Lease{Id: 7, Feature: "cad", FencingToken: 3, RemainingMs: 60_000}}
			w := &worker{cfg: &Config{}, recording: r.recording("a", "grpc"), rng: rand.New(rand.NewPCG(1, 1))}
			h := newHolder(service, w, "")
			if _, err := h.checkout(t.Context(), "a/1", history.Item{Feature: "cad", Count: 1}); err != nil {
				t.Fatal(err)
			}
			if err := h.checkin(t.Context(), false, ids...); err == nil {
				t.Fatal("the check-in succeeded, want a timeout")
			}
			if err := h.renew(t.Context()); err != nil {
				t.Fatal(err)
			}
		})
		believes, lost := 0, 0
		for _, op := range ops {
			switch op.F {
			case history.FBelieve:
				believes++
			case history.FLost:
				lost++
			}
		}
		if believes != 1 || lost != 1 {
			t.Errorf("check-in of %v: believed %d times, lost %d times", ids, believes, lost)
		}
	}
}

// timeoutThenNotLeader is a mock service. Its first checkout times out, its second fails with NotLeader, and later ones succeed.
type timeoutThenNotLeader struct {
	api
	asked []uint64
}

func (s *timeoutThenNotLeader) Checkout(_ context.Context, r *pb.CheckoutRequest) (*pb.CheckoutResponse, error) {
	switch s.asked = append(s.asked, r.Seq); len(s.asked) {
	case 1:
		return nil, context.DeadlineExceeded
	case 2:
		return nil, &client.Error{Reason: client.NotLeader}
	}
	return &pb.CheckoutResponse{}, nil
}

// If one attempt of a request may have been applied, its sequence number must not be given to another request, even if a
// later attempt was certainly not applied.
func TestRetriedCheckoutReusesItsSequenceNumber(t *testing.T) {
	service := &timeoutThenNotLeader{}
	recorded(t, 5, func(r *Recorder) {
		w := &worker{cfg: &Config{}, recording: r.recording("a", "grpc"), rng: rand.New(rand.NewPCG(1, 1))}
		h := newHolder(service, w, "")
		_, _ = h.checkout(t.Context(), "a/1", history.Item{Feature: "cad", Count: 1})
		for h.again != nil && len(service.asked) < 10 {
			_, _ = h.retryPending(t.Context())
		}
		_, _ = h.checkout(t.Context(), "a/2", history.Item{Feature: "cad", Count: 1})
	})
	if want := []uint64{1, 1, 1, 2}; !slices.Equal(service.asked, want) {
		t.Errorf("sequence numbers %v, want %v", service.asked, want)
	}
}

// lostCheckout is a mock service that grants every checkout, but loses the response to the second one.
type lostCheckout struct {
	api
	calls int
}

func (s *lostCheckout) Checkout(_ context.Context, r *pb.CheckoutRequest) (*pb.CheckoutResponse, error) {
	if s.calls++; s.calls == 2 {
		return nil, context.DeadlineExceeded
	}
	lease := &pb.Lease{Id: uint64(s.calls), Feature: "cad", RemainingMs: 60_000}
	return &pb.CheckoutResponse{Leases: []*pb.Lease{lease}, Replaced: new(len(r.Replaces) > 0)}, nil
}

func TestCrashedSessionIsGivenUpAndThenNamedUntilItsReplacementIsConfirmed(t *testing.T) {
	ops := recorded(t, 5, func(r *Recorder) {
		w := &worker{cfg: &Config{}, recording: r.recording("a", "grpc"), rng: rand.New(rand.NewPCG(1, 1))}
		h := newHolder(&lostCheckout{}, w, "")
		cad := history.Item{Feature: "cad", Count: 1}
		_, _ = h.checkout(t.Context(), "a/1", cad)
		h.crash()
		_, _ = h.checkout(t.Context(), "a/2", cad)
		_, _ = h.retryPending(t.Context())
		_, _ = h.checkout(t.Context(), "a/3", cad)
	})

	old := []history.Crashed{{Session: ops[0].Session, Incarnation: 1}}
	var got []string
	for _, op := range ops {
		switch {
		case op.F == history.FLost:
			got = append(got, "lost")
		case op.Type != history.Invoke:
		case slices.Equal(op.Value.(*history.Checkout).Replaces, old):
			got = append(got, "replaces")
		default:
			got = append(got, "checkout")
		}
	}
	if want := []string{"checkout", "lost", "replaces", "replaces", "checkout"}; !slices.Equal(got, want) {
		t.Errorf("the history is %v, want %v", got, want)
	}
}
