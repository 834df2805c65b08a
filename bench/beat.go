package bench

import (
	"context"
	"encoding/hex"
	"errors"
	"time"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/bench/load"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// messages builds the heartbeat requests of one client, cycling through its sessions. The type is not safe for
// concurrent use.
type messages struct {
	w        *Wire
	i        int
	sessions []*holder
	per      int
	batched  bool
	next     int
	ready    map[int]*pb.RenewBatchRequest // cached requests, keyed by the index of their first session
	made     []*pb.RenewBatchRequest       // prebuilt requests; if set, they are used instead of sessions
}

// one returns a request that renews the next session.
func (m *messages) one() *pb.RenewRequest {
	h := m.sessions[m.next]
	m.next = (m.next + 1) % len(m.sessions)
	return &pb.RenewRequest{SessionId: h.id, SessionSecret: h.secret, Incarnation: h.incarnation, Tenant: h.tenant}
}

// batch returns a request that renews the next batch of sessions. The last batch may be smaller.
func (m *messages) batch() *pb.RenewBatchRequest {
	if len(m.made) > 0 {
		r := m.made[m.next]
		m.next = (m.next + 1) % len(m.made)
		return r
	}
	from := m.next
	to := min(from+m.per, len(m.sessions))
	m.next = to % len(m.sessions)
	if r := m.ready[from]; r != nil {
		return r
	}
	r := &pb.RenewBatchRequest{Tenant: m.sessions[from].tenant}
	for _, h := range m.sessions[from:to] {
		h.addTo(r)
	}
	if m.ready == nil {
		m.ready = map[int]*pb.RenewBatchRequest{}
	}
	m.ready[from] = r
	return r
}

// idBytes is the length of a session ID in bytes.
const idBytes = 16

// addTo adds the session to a batch renewal request.
func (h *holder) addTo(r *pb.RenewBatchRequest) {
	id, err := hex.DecodeString(h.id)
	if err != nil {
		panic(err) // the benchmark generated the ID, so it is valid hex
	}
	r.SessionIds = append(r.SessionIds, id...)
	r.SessionSecrets = append(r.SessionSecrets, h.secret...)
}

// countResults records the successes and errors of a batch renewal.
func countResults(m *load.Meter, r *pb.RenewBatchResponse) {
	renewed := 0
	for _, result := range r.Results {
		switch result {
		case pb.RenewResult_RENEW_RESULT_RENEWED, pb.RenewResult_RENEW_RESULT_RENEWED_WITH_NEWS:
			renewed++
		default:
			m.Error(result.String())
		}
	}
	m.Units(renewed)
}

// unaryRenewer renews one session per call.
type unaryRenewer struct{ *messages }

func (b *unaryRenewer) Do(ctx context.Context, _ *load.Meter) error {
	cc, err := b.w.conn(b.i)
	if err != nil {
		return load.Fatal(err)
	}
	call, cancel := b.w.target.call(ctx)
	defer cancel()
	_, err = pb.NewSeatsClient(cc).Renew(call, b.one())
	return b.w.reasoned(ctx, err)
}

func (b *unaryRenewer) Close(context.Context) {}

// batchRenewer renews many sessions per call.
type batchRenewer struct{ *messages }

func (b *batchRenewer) Do(ctx context.Context, m *load.Meter) error {
	cc, err := b.w.conn(b.i)
	if err != nil {
		return load.Fatal(err)
	}
	call, cancel := b.w.target.call(ctx)
	defer cancel()
	answer, err := pb.NewSeatsClient(cc).RenewBatch(call, b.batch())
	if err != nil {
		return b.w.reasoned(ctx, err)
	}
	countResults(m, answer)
	return nil
}

func (b *batchRenewer) Close(context.Context) {}

// streamRenewer keeps several requests in flight on one stream. Each response counts as one operation, and
// responses may arrive in any order.
type streamRenewer struct {
	*messages
	window int
	stream grpc.BidiStreamingClient[pb.PipelineRequest, pb.PipelineResponse]
	cancel context.CancelFunc
	number uint64
	sent   map[uint64]time.Time
	got    []*pb.PipelineAnswer // responses that have not been processed yet
}

// openStream opens the stream of one client. The stream stays open after ctx is done.
func openStream(ctx context.Context, m *messages, window int) (*streamRenewer, error) {
	// A server accepts eight full batches at once from one stream. Stay below the server's limit, because the client
	// sends all of its in-flight requests before it reads any response.
	s := &streamRenewer{messages: m, window: min(window, max(1, 4*MaxPerMessage/m.per))}
	return s, s.open(ctx)
}

func (s *streamRenewer) open(ctx context.Context) error {
	cc, err := s.w.conn(s.i)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(s.w.target.signed(context.WithoutCancel(ctx)))
	stream, err := pb.NewSeatsClient(cc).Pipeline(ctx)
	if err != nil {
		cancel()
		return err
	}
	s.stream = stream
	s.cancel = cancel
	s.sent = map[uint64]time.Time{}
	s.got = nil
	return nil
}

func (s *streamRenewer) Do(ctx context.Context, m *load.Meter) error {
	// Cancel the stream when the step ends. Otherwise a missing response would block forever.
	defer context.AfterFunc(ctx, s.cancel)()
	if len(s.got) == 0 {
		s.fill()
		r, err := s.stream.Recv()
		if err != nil {
			return s.broken(ctx, err)
		}
		s.got = r.Answers
	}
	answer := s.got[0]
	s.got = s.got[1:]
	if s.window > 1 {
		m.Sent(s.sent[answer.Number])
	}
	delete(s.sent, answer.Number)
	switch of := answer.Of.(type) {
	case *pb.PipelineAnswer_Batch:
		countResults(m, of.Batch)
	case *pb.PipelineAnswer_Problem:
		return &load.Reasoned{Reason: of.Problem.Reason, Pause: time.Duration(of.Problem.RetryAfterMs) * time.Millisecond, Err: errors.New(of.Problem.Message)}
	}
	return nil
}

// fill sends requests until the maximum number is in flight, packing as many requests into each message as allowed.
func (s *streamRenewer) fill() {
	const most = 256 // maximum calls per message; a message is also limited to MaxPerMessage sessions
	r := &pb.PipelineRequest{}
	for len(s.sent) < s.window {
		s.number++
		s.sent[s.number] = time.Now()
		r.Calls = append(r.Calls, s.message())
		if n := len(r.Calls) + 1; n > most || n*s.per > MaxPerMessage {
			_ = s.stream.Send(r)
			r = &pb.PipelineRequest{}
		}
	}
	if len(r.Calls) > 0 {
		_ = s.stream.Send(r) // Recv reports any error
	}
}

func (s *streamRenewer) message() *pb.PipelineCall {
	r := &pb.PipelineCall{Number: s.number}
	if s.batched {
		r.Of = &pb.PipelineCall_Batch{Batch: s.batch()}
	} else {
		r.Of = &pb.PipelineCall_Renew{Renew: s.one()}
	}
	return r
}

// broken reopens a failed stream, connecting to the new leader if there is one.
func (s *streamRenewer) broken(ctx context.Context, err error) error {
	s.cancel()
	reasoned := s.w.reasoned(ctx, err)
	if ctx.Err() != nil {
		return reasoned
	}
	if err := s.open(ctx); err != nil {
		return load.Fatal(err)
	}
	return reasoned
}

func (s *streamRenewer) Close(context.Context) { s.cancel() }
