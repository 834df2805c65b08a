package rpc

import (
	"context"
	"errors"
	"io"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/encode"
	"github.com/seatkeeper/seatkeeper/rpc/gateway"
	"github.com/seatkeeper/seatkeeper/rpc/listener"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Limits of a pipeline.
const (
	// pipeWindow limits the calls in flight on one stream, and the calls in one message. If a commit takes 2 ms, this
	// limit allows about 100,000 calls per second on one stream. Further calls are held back by the flow control of the
	// client's connection.
	pipeWindow = 256
	// pipeSessions limits how many sessions can be in the process of being renewed on one stream. The limit equals
	// eight full heartbeat batches, which use 1 MiB of memory.
	pipeSessions = 8 * lease.MaxRenewMany
	// maxStreamedRenewals limits the heartbeats and check-ins that are in flight on all streams together. The limit is
	// a sixth of the queue for Raft proposals. Heartbeats and check-ins over this limit wait instead of being
	// refused, because they request no new seats. Checkouts are limited by admission control instead.
	maxStreamedRenewals = cluster.DefaultMaxQueue / 6
	// connPipelines limits the Pipeline streams on one connection. The limit is generous, because the clients on a
	// connection normally share one stream.
	connPipelines = 64
	// answerWeight limits the leases and sessions in one response message. The limit keeps a message to a few hundred
	// KiB, far below the 4 MiB that gRPC clients accept by default.
	answerWeight = 4096
)

// pipelineTimes holds the intervals and timeouts of a pipeline.
type pipelineTimes struct {
	// tick is how often a stream checks for lost leadership, unread responses and calls that have timed out.
	tick time.Duration
	// idle is how long a stream stays open without a request. The timeout is twice the longest heartbeat interval in
	// common use.
	idle time.Duration
	// unread is how long a stream stays open while its client does not read the responses.
	unread time.Duration
}

var defaultPipelineTimes = pipelineTimes{tick: time.Second, idle: 10 * time.Minute, unread: gateway.WriteTimeout}

// Pipeline serves one stream with three goroutines. One goroutine receives calls and proposes them to Raft, and a
// second one sends the responses. The goroutine that runs the handler checks timeouts and resumes calls that were
// waiting for admission. When the handler returns, the stream closes, and the receiving and sending goroutines stop.
func (h *seatsService) Pipeline(stream grpc.BidiStreamingServer[pb.PipelineRequest, pb.PipelineResponse]) error {
	s := h.s
	if !s.cfg.Node.Leading() {
		if auth.AsksForward(stream.Context()) {
			// A proxy asked on behalf of a client that cannot follow a redirect. This code makes SDKs use unary calls.
			return status.Error(codes.Unimplemented, "a follower cannot forward a pipeline to the leader: send each call separately")
		}
		return &cluster.NotLeaderError{}
	}
	conn := listener.PeerOf(stream.Context())
	if conn != nil {
		defer conn.Pipelines.Add(-1)
		if conn.Pipelines.Add(1) > connPipelines {
			return apierror.Overloaded("this connection has reached its limit of pipeline streams")
		}
	}
	if !conn.Hold() {
		return tooManyLongCalls()
	}
	defer conn.Release()
	defer s.pipelines.Add(-1)
	if s.pipelines.Add(1) > int64(s.cfg.Pipelines) {
		return apierror.Overloaded("this node has reached its limit of pipeline streams (limits.pipelines)")
	}
	s.metrics.Streams.Inc()
	defer s.metrics.Streams.Dec()
	named := s.sendClusterID(stream.Context())
	if err := stream.SendHeader(nil); err != nil { // the header tells the client that it may start sending
		return err
	}
	p := &pipeline{s: s, cluster: named, conn: conn, ctx: stream.Context(), stream: stream, ended: make(chan error, 2),
		woke: make(chan struct{}, 1), admitting: make(map[*pipelineCall]struct{})}
	p.space.L = &p.mu
	p.work.L = &p.mu
	defer p.close()
	p.touched.Store(time.Now().UnixNano())
	go p.runRecovering(func() error {
		err := p.receive()
		if err == nil {
			p.drain(nil)
			return errClientDone
		}
		return err
	})
	go p.runRecovering(p.answer)
	return p.watch()
}

// pipeline is the state of one Pipeline stream.
type pipeline struct {
	s       *Server
	conn    *listener.Peer // nil in tests
	cluster string         // cluster ID that was sent in the header
	ctx     context.Context
	stream  grpc.BidiStreamingServer[pb.PipelineRequest, pb.PipelineResponse]
	ended   chan error    // result of each goroutine that exits; nil if all calls were answered
	woke    chan struct{} // signals that awake is not empty

	touched atomic.Int64 // arrival time of the last request, in Unix nanoseconds
	sending atomic.Int64 // start time of the current send, in Unix nanoseconds; 0 if there is none

	mu          sync.Mutex // never held while calling admission control or proposing
	space, work sync.Cond
	open        int                        // calls received but not yet answered
	sessions    int                        // sessions in the open calls
	ready       []*pipelineCall            // finished calls whose responses are not yet sent
	admitting   map[*pipelineCall]struct{} // checkouts that wait for admission
	awake       []*pipelineCall            // waiting checkouts that are ready for their next step
	sent        []*proposal                // proposals in flight, oldest first
	drained     bool                       // the stream closes once all open calls are answered
	over        error                      // if set, new calls fail with this error, and so does the stream
	closed      bool                       // the handler has returned
}

// errClientDone means that the client closed its side of the stream. The error stops the receiving goroutine, but
// pending calls still get their responses.
var errClientDone = errors.New("the client has closed its side of the stream")

// runRecovering runs one of the stream's goroutines. It recovers from a panic, so that a bug cannot crash the node.
func (p *pipeline) runRecovering(run func() error) {
	defer func() {
		if bug := recover(); bug != nil {
			p.ended <- p.s.reportPanic("Pipeline", bug, debug.Stack())
		}
	}()
	p.ended <- run()
}

// watch blocks until the stream must close, and returns the stream's final error.
func (p *pipeline) watch() error {
	ticker := time.NewTicker(p.s.pipelineTimes.tick)
	defer ticker.Stop()
	stopping := p.s.stopping
	for {
		select {
		case err := <-p.ended:
			if err != errClientDone {
				return err
			}
		case <-p.woke:
			p.resumeWoken()
		case <-stopping:
			stopping = nil
			p.drain(cluster.ErrStopped)
		case <-p.ctx.Done():
			return p.ctx.Err()
		case now := <-ticker.C:
			if end, err := p.checkTimeouts(now); end {
				return err
			}
		}
	}
}

// checkTimeouts runs once per tick and reports whether the stream must close now.
func (p *pipeline) checkTimeouts(now time.Time) (end bool, err error) {
	since := p.sending.Load()
	switch {
	case since != 0 && now.Sub(time.Unix(0, since)) > p.s.pipelineTimes.unread:
		p.s.metrics.SlowStreams.Inc()
		return true, &lease.Refusal{Reason: apierror.UnknownOutcome, Message: "the stream was closed because the client stopped reading responses"}
	case now.Sub(time.Unix(0, p.touched.Load())) > p.s.pipelineTimes.idle:
		p.drain(nil)
	case p.cluster != p.s.clusterIDFor(p.ctx): // a restore changed the cluster ID; a new stream will report it
		p.drain(nil)
	case !p.s.cfg.Node.Leading():
		if p.drain(&cluster.NotLeaderError{}) {
			return true, &cluster.NotLeaderError{} // calls still pending after a full tick will never finish
		}
	}
	p.giveUp(context.DeadlineExceeded, now.Add(-p.s.cfg.RequestTimeout))
	return false, nil
}

// drain makes the stream close once all pending calls have received a response. If an error is given, new calls fail
// with that error. drain reports whether the stream was already draining.
func (p *pipeline) drain(err error) (already bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	already = p.drained || p.over != nil
	if p.over == nil {
		p.over = err
	}
	p.drained = true
	p.work.Signal()
	return already
}

// close abandons all calls in flight. The abandoned calls never get a response.
func (p *pipeline) close() {
	p.mu.Lock()
	p.closed = true
	p.space.Broadcast()
	p.work.Broadcast()
	waiting := p.admitting
	p.admitting = nil
	p.s.metrics.InFlight.Sub(float64(p.open))
	p.mu.Unlock()
	for x := range waiting {
		x.attempt.Abandon()
		p.release(x)
	}
	p.giveUp(context.Canceled, time.Now())
}

// receive reads calls from the stream, and pauses while too many are in flight. The calls of one message are proposed
// to Raft together.
func (p *pipeline) receive() error {
	r := &pb.PipelineRequest{} // reused for every message, so commands must copy what they keep
	for {
		r.ResetVT()
		err := p.stream.RecvMsg(r)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		now := time.Now()
		p.touched.Store(now.UnixNano())
		if n := len(r.GetCalls()); n == 0 || n > pipeWindow {
			return apierror.Invalid("a message must contain 1 to 256 calls")
		}
		open, valid := p.startCalls(r.GetCalls(), now)
		if !open {
			return nil
		}
		if !valid {
			r = &pb.PipelineRequest{} // reusing the message would keep lists that exceed their limits in memory
		}
	}
}

// startCalls starts the calls of one message. It reports whether the stream is still open, and whether all calls
// were valid.
func (p *pipeline) startCalls(calls []*pb.PipelineCall, now time.Time) (open, valid bool) {
	valid = true
	list := make([]pipelineCall, len(calls))
	var b callGroup
	for i, c := range calls {
		x := &list[i]
		x.began = now
		x.read(p, c)
		valid = valid && x.err == nil
		if !p.enterWindow(x, false) {
			b = p.flush(b)
			if !p.enterWindow(x, true) {
				return false, valid
			}
		}
		switch {
		case x.err != nil:
			b.finished = append(b.finished, x)
		case x.what == callCheckout:
			p.beginAdmission(x, &b)
		default:
			b.renewals = append(b.renewals, x)
		}
	}
	p.flush(b)
	return true, valid
}

// enterWindow counts a call toward the stream's limit on calls in flight, and reports whether it succeeded. If the
// limit has been reached, enterWindow either blocks or fails, depending on the wait argument.
func (p *pipeline) enterWindow(x *pipelineCall, wait bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for !p.closed && (p.open >= pipeWindow || p.sessions > 0 && p.sessions+x.size > pipeSessions) {
		if !wait {
			return false
		}
		p.space.Wait()
	}
	if p.closed {
		return false
	}
	p.open++
	p.sessions += x.size
	p.s.metrics.InFlight.Inc()
	if p.over != nil && x.err == nil {
		x.err = p.over
	}
	return true
}

// answer sends the responses of finished calls, in batches, until the stream is drained or closed.
func (p *pipeline) answer() error {
	r := &pb.PipelineResponse{} // reused for every message
	for {
		list, over := p.awaitFinished()
		if list == nil {
			return over
		}
		for rest := list; len(rest) > 0; {
			n, lost := p.response(r, rest)
			p.sending.Store(time.Now().UnixNano())
			err := p.stream.Send(r)
			p.sending.Store(0)
			if err != nil {
				return err
			}
			r.ResetVT()
			if lost != nil {
				p.drain(lost)
			}
			p.answered(rest[:n])
			rest = rest[n:]
		}
	}
}

// awaitFinished waits for finished calls. It returns a nil list when the stream is drained or closed.
func (p *pipeline) awaitFinished() ([]*pipelineCall, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for !p.closed && len(p.ready) == 0 && !(p.drained && p.open == 0) {
		p.work.Wait()
	}
	if p.closed || len(p.ready) == 0 {
		return nil, p.over
	}
	list := p.ready
	p.ready = nil
	return list, nil
}

func (p *pipeline) answered(list []*pipelineCall) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return
	}
	p.open -= len(list)
	for _, x := range list {
		p.sessions -= x.size
	}
	p.s.metrics.InFlight.Sub(float64(len(list)))
	p.space.Signal()
}

// response fills an empty message with the responses to as many calls as fit, and returns how many that is. The error
// result is set if one of the responses says that this node is no longer the leader.
func (p *pipeline) response(r *pb.PipelineResponse, list []*pipelineCall) (n int, lost error) {
	r.Answers = slices.Grow(r.Answers, len(list))
	for weight := 0; n < len(list) && weight < answerWeight; n++ {
		var a *pb.PipelineAnswer
		r.Answers, a = encode.AppendReused(r.Answers)
		x := list[n]
		x.answer(p.s, a)
		if a.NotLeader != nil {
			lost = &cluster.NotLeaderError{}
		}
		weight += 1 + len(x.applied.Reply.Leases) + len(x.applied.Reply.Lost) + len(x.applied.Reply.Renewed)
		weight += proofWeight(a.GetCheckout().GetProof()) + proofWeight(a.GetRenewed().GetProof())
	}
	return n, lost
}
