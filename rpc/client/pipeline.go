package client

import (
	"context"
	"errors"
	"io"
	"runtime"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/protoadapt"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

const (
	// messageCalls and messageBytes limit the number of calls and bytes in one stream message. messageCalls is a
	// quarter of the calls that a node allows in flight on a stream. messageBytes is half of the largest message that a
	// node accepts.
	messageCalls = 64
	messageBytes = maxRequest / 2
	// A stream is closed if it carries fewer than minPipelineMessages messages in one pipelinePeriod. An open
	// stream uses memory on the node, so unary calls are cheaper for occasional heartbeats.
	pipelinePeriod      = time.Minute
	minPipelineMessages = 10
)

// errPipelineOver is the error of a stream that ended normally, because it was idle or was closed.
var errPipelineOver = errors.New("the stream is closed")

// Pipeline multiplexes the requests of many sessions over one gRPC stream. Requests on a stream share messages and Raft
// log entries, so they are much cheaper than unary calls. The requests can complete in any order. A Pipeline is safe
// for concurrent use.
//
// Most applications do not need this type, because the sessions of a [Client] use a pipeline automatically. A Pipeline
// does not retry requests or follow redirects. After a Pipeline has ended (see [Pipeline.Err]), open a new one.
//
// Errors are gRPC statuses with the same details as those of the unary calls. If the stream ends, all pending calls
// fail. A call that failed this way may or may not have been applied, unless its status has a Problem or NotLeader
// detail.
type Pipeline struct {
	ctx    context.Context
	cancel context.CancelFunc
	stream grpc.BidiStreamingClient[pb.PipelineRequest, pb.PipelineResponse]
	wake   chan struct{} // wakes the writer when out has new calls

	mu      sync.Mutex
	number  uint64
	out     []*pipelined          // calls that have not been sent yet
	waiting map[uint64]*pipelined // calls that have been sent, by number
	spare   []*pipelined          // free list
	err     error                 // why the stream ended
	taken   bool                  // the node has accepted the stream

	// cluster is the cluster ID that the node reported. The field is set before the first response is delivered.
	cluster string
}

// maxSpare limits how many call objects are kept for reuse. The value is the number of calls that a node allows in
// flight on a stream.
const maxSpare = 4 * messageCalls

// pipelined is one call on a Pipeline. Pipeline.mu guards all fields except done and timer.
type pipelined struct {
	call   *pb.PipelineCall
	size   int
	sent   bool
	answer *pb.PipelineAnswer
	err    error
	done   chan struct{} // receives a value when answer or err is set
	timer  *time.Timer   // created by the first call that has a timeout
}

// OpenPipeline opens a stream on a connection and returns immediately. The stream stays open until Close is called or
// ctx is done. Calls on the pipeline wait until the node has accepted the stream.
func OpenPipeline(ctx context.Context, cc grpc.ClientConnInterface) *Pipeline {
	ctx, cancel := context.WithCancel(ctx)
	p := &Pipeline{ctx: ctx, cancel: cancel, wake: make(chan struct{}, 1), waiting: make(map[uint64]*pipelined)}
	go p.run(cc)
	return p
}

// Close closes the stream. Pending calls fail.
func (p *Pipeline) Close() { p.end(errPipelineOver) }

// Err returns why the stream ended, or nil while it is open.
func (p *Pipeline) Err() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}

// run opens the stream and receives its responses. No call is sent until the node has accepted the stream. If the node
// rejects the stream, the client therefore knows that no call was applied.
func (p *Pipeline) run(cc grpc.ClientConnInterface) {
	stream, err := pb.NewSeatsClient(cc).Pipeline(p.ctx)
	if err != nil {
		p.end(err)
		return
	}
	p.stream = stream
	header, err := stream.Header()
	if err == nil && header == nil {
		_, err = stream.Recv()
	}
	if err != nil {
		p.end(overIfEOF(err))
		return
	}
	p.mu.Lock()
	p.taken = true
	p.cluster = clusterIn(header)
	p.mu.Unlock()
	go p.write()
	for {
		r, err := stream.Recv()
		if err != nil {
			p.end(overIfEOF(err))
			return
		}
		p.deliver(r.GetAnswers())
	}
}

func overIfEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return errPipelineOver
	}
	return err
}

// write sends the queued calls in batches until the stream ends.
func (p *Pipeline) write() {
	period := time.NewTicker(pipelinePeriod)
	defer period.Stop()
	for messages := 0; ; {
		if r := p.next(); r != nil {
			messages++
			if p.stream.Send(r) != nil {
				return // run receives the stream's error from Recv
			}
			continue
		}
		select {
		case <-p.wake:
			// One response message wakes many callers. Yield, so that all callers can queue their next call before the
			// writer runs. Otherwise the first call would be sent alone.
			runtime.Gosched()
		case <-p.ctx.Done():
			return
		case <-period.C:
			if messages < minPipelineMessages && p.endIfIdle() {
				return
			}
			messages = 0
		}
	}
}

// next builds a message from the queued calls. It returns nil if there are none.
func (p *Pipeline) next() *pb.PipelineRequest {
	p.mu.Lock()
	defer p.mu.Unlock()
	var r *pb.PipelineRequest
	bytes, n := 0, 0
	for _, x := range p.out {
		if n == messageCalls || n > 0 && bytes+x.size > messageBytes {
			break
		}
		if r == nil {
			r = &pb.PipelineRequest{Calls: make([]*pb.PipelineCall, 0, min(len(p.out), messageCalls))}
		}
		r.Calls = append(r.Calls, x.call)
		x.sent = true
		p.waiting[x.call.Number] = x
		bytes += x.size
		n++
	}
	clear(p.out[:n])
	p.out = p.out[n:]
	if len(p.out) == 0 {
		p.out = nil
	}
	return r
}

// endIfIdle closes the stream if no call is queued or in flight, and reports whether it did. The mutex is held
// throughout, so that no call can start between the check and the close.
func (p *Pipeline) endIfIdle() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.out)+len(p.waiting) > 0 {
		return false
	}
	if p.err == nil {
		p.err = errPipelineOver
	}
	p.cancel()
	return true
}

func (p *Pipeline) deliver(answers []*pb.PipelineAnswer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range answers {
		if x := p.waiting[a.Number]; x != nil {
			delete(p.waiting, a.Number)
			x.answer = a
			x.done <- struct{}{}
		}
	}
}

// end closes the stream and fails all pending calls.
func (p *Pipeline) end(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cancel()
	if p.err != nil {
		return
	}
	p.err = err
	for _, x := range p.out {
		x.err = err
		x.done <- struct{}{}
	}
	for _, x := range p.waiting {
		x.err = unanswered(err)
		x.done <- struct{}{}
	}
	p.out = nil
	p.waiting = nil
}

// unanswered returns the error for a call that was sent but got no response. The result omits the code and details of
// the stream's error. Those details could suggest that the call was not applied, although its outcome is unknown.
func unanswered(err error) error {
	return status.Errorf(codes.Unknown, "the stream closed before the response arrived: %s", status.Convert(err).Message())
}

// do sends one call and waits for its response. If one is not nil, it limits the wait. sent reports whether the call may have
// left this process.
func (p *Pipeline) do(ctx context.Context, call *pb.PipelineCall, one *oneTry) (a *pb.PipelineAnswer, sent bool, err error) {
	size := wire.Size(call)
	if size > maxRequest-16 {
		return nil, false, status.Errorf(codes.InvalidArgument, "the request is too large: it has %d bytes, and the limit is %d", size, maxRequest-16)
	}
	x, err := p.put(call, size)
	if err != nil {
		return nil, false, err
	}
	select {
	case p.wake <- struct{}{}:
	default:
	}
	if over := one.await(ctx, x); over != nil {
		if p.forget(x) {
			return nil, x.sent, status.FromContextError(over).Err()
		}
		<-x.done
	}
	a = x.answer
	sent = x.sent
	err = x.err
	p.reuse(x)
	if err != nil {
		return nil, sent, err
	}
	return a, true, answerError(a)
}

// put queues a call. It fails if the stream has ended.
func (p *Pipeline) put(call *pb.PipelineCall, size int) (x *pipelined, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err != nil {
		return nil, p.err
	}
	if n := len(p.spare); n > 0 {
		x = p.spare[n-1]
		p.spare = p.spare[:n-1]
	} else {
		x = &pipelined{done: make(chan struct{}, 1)}
	}
	p.number++
	call.Number = p.number
	x.call = call
	x.size = size
	p.out = append(p.out, x)
	return x, nil
}

func (p *Pipeline) reuse(x *pipelined) {
	*x = pipelined{done: x.done, timer: x.timer}
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.spare) < maxSpare {
		p.spare = append(p.spare, x)
	}
}

// await returns nil when the call has finished, or an error if ctx is done or limit passes first.
func (x *pipelined) await(ctx context.Context, limit time.Duration) error {
	var late <-chan time.Time
	if limit > 0 {
		if x.timer == nil {
			x.timer = time.NewTimer(limit)
		} else {
			x.timer.Reset(limit)
		}
		defer x.timer.Stop()
		late = x.timer.C
	}
	select {
	case <-x.done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-late:
		return context.DeadlineExceeded
	}
}

// forget removes a call whose caller has stopped waiting. It returns false if the call has already finished.
func (p *Pipeline) forget(x *pipelined) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if x.answer != nil || x.err != nil {
		return false
	}
	delete(p.waiting, x.call.Number)
	for i := range p.out {
		if p.out[i] == x {
			p.out = append(p.out[:i], p.out[i+1:]...)
			break
		}
	}
	return true
}

// answerError converts the denial in a response to the error that a unary call would return. It returns nil
// if the call succeeded.
func answerError(a *pb.PipelineAnswer) error {
	problem := a.GetProblem()
	if problem == nil {
		return nil
	}
	code := codes.Aborted
	switch lease.Reason(problem.Reason) {
	case NotLeader:
		code = codes.Unavailable
	case UnknownOutcome:
		code = codes.Unknown
	case lease.Overloaded, lease.NoSeats:
		code = codes.ResourceExhausted
	}
	details := []protoadapt.MessageV1{problem}
	if a.NotLeader != nil {
		details = append(details, a.NotLeader)
	}
	st, err := status.New(code, problem.Message).WithDetails(details...)
	if err != nil {
		return status.Error(code, problem.Message) // unreachable, because the details can always be marshaled
	}
	return st.Err()
}

// Checkout sends a Seats.Checkout request over the stream. The node rejects requests that set wait_ms or
// queue_ms.
func (p *Pipeline) Checkout(ctx context.Context, r *pb.CheckoutRequest, _ ...grpc.CallOption) (*pb.CheckoutResponse, error) {
	a, _, err := p.do(ctx, &pb.PipelineCall{Of: &pb.PipelineCall_Checkout{Checkout: r}}, nil)
	return a.GetCheckout(), err
}

// Checkin sends a Seats.Checkin request over the stream.
func (p *Pipeline) Checkin(ctx context.Context, r *pb.CheckinRequest, _ ...grpc.CallOption) (*pb.CheckinResponse, error) {
	a, _, err := p.do(ctx, &pb.PipelineCall{Of: &pb.PipelineCall_Checkin{Checkin: r}}, nil)
	return a.GetCheckin(), err
}

// Renew sends a Seats.Renew request over the stream.
func (p *Pipeline) Renew(ctx context.Context, r *pb.RenewRequest, _ ...grpc.CallOption) (*pb.RenewResponse, error) {
	a, _, err := p.do(ctx, &pb.PipelineCall{Of: &pb.PipelineCall_Renew{Renew: r}}, nil)
	return a.GetRenewed(), err
}

// RenewBatch sends a Seats.RenewBatch request over the stream.
func (p *Pipeline) RenewBatch(ctx context.Context, r *pb.RenewBatchRequest, _ ...grpc.CallOption) (*pb.RenewBatchResponse, error) {
	a, _, err := p.do(ctx, &pb.PipelineCall{Of: &pb.PipelineCall_Batch{Batch: r}}, nil)
	return a.GetBatch(), err
}
