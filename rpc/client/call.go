package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/route"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// plan says how one call is tried.
type plan struct {
	// once forbids another try when the outcome of one is unknown.
	once bool
	// attempt bounds one try on one node; 0 means Config.AttemptTimeout.
	attempt time.Duration
	// pauseLimit caps the pause between laps; 0 means Config.RetryInterval.
	pauseLimit time.Duration
	// returnBusy returns an overloaded node's answer instead of asking again: the ledger
	// may have kept it as the answer to this seq.
	returnBusy bool
	// laps bounds the rounds over all nodes; 0 means until the context ends.
	laps int
	// patient goes on where certificates do not fit: a lease in use outlives their change.
	patient bool
	// bounded says that the context has a deadline and ends with the client.
	bounded bool
	// cluster is the one whose answer counts; empty means any.
	cluster string
	// inTurn goes on to other clusters when one knows nothing of the matter, unless cluster is
	// set. passed are those that are not to be asked.
	inTurn bool
	passed []string
	// starting gives up after startPatience where every address turns the connection away.
	starting bool
}

// try sends one request over one connection, which bounds its time. The options must be passed on.
type try func(ctx context.Context, cc grpc.ClientConnInterface, opts ...grpc.CallOption) error

// answer is how a call ended, beside its error.
type answer struct {
	// sent is the local clock when the answered try was sent.
	sent Instant
	// doubted is true when some try may have been applied without our hearing of it.
	// A straggler of it may still arrive, so its seq must not name another request.
	doubted bool
	// placed is true when a node said that the request has a place in the queue, whatever
	// became of its last try.
	placed bool
	// unknownToOne is true when a cluster was passed over because it does not know the session.
	unknownToOne bool
	// cluster is the one that answered.
	cluster string
}

// do sends a request until it is answered with yes or no, its context ends, or the
// plan's laps are used up. The error is always an *Error.
func (c *Client) do(ctx context.Context, p plan, send try) (answer, error) {
	if !p.bounded {
		var cancel context.CancelFunc
		ctx, cancel = endingWith(ctx, c.ctx, c.cfg.CallTimeout)
		defer cancel()
	}
	if p.pauseLimit == 0 {
		p.pauseLimit = c.cfg.RetryInterval
	}
	if p.attempt == 0 {
		p.attempt = c.cfg.AttemptTimeout
	}
	s := &search{c: c, plan: p, lap: route.Lap{Cluster: p.cluster, Passed: slices.Clip(p.passed)}}
	for {
		addr, ok := c.reach(ctx, &s.lap, min(p.attempt, c.cfg.AttemptTimeout))
		if !ok {
			if again, cause := s.nextLap(ctx); !again {
				return s.giveUp(cause)
			}
			continue
		}
		sent, v := c.attempt(ctx, addr, p.attempt, send)
		if c.routes.Foreign(v.cluster, p.cluster) || s.passOver(v) {
			continue
		}
		s.answer.sent, s.answer.cluster = sent, v.cluster
		s.answer.placed = s.answer.placed || v.err != nil && v.err.ticket != 0
		switch {
		case v.kind == done:
			c.routes.Answered(addr)
			return s.answer, nil
		case v.kind == refused, v.kind == busy && p.returnBusy:
			return s.answer, v.err
		}
		s.note(addr, v)
		if ctx.Err() != nil || v.kind == doubtful && p.once {
			return s.giveUp(ctx.Err())
		}
		if v.kind == notHere {
			s.lap.Target = c.follow(ctx, v.cluster, v.leader, &s.asked)
		}
	}
}

// endingWith makes a context that ends with another one too, and after limit where it has no
// deadline.
func endingWith(ctx, other context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	var cancel context.CancelFunc
	if _, ok := ctx.Deadline(); ok {
		ctx, cancel = context.WithCancel(ctx)
	} else {
		ctx, cancel = context.WithTimeout(ctx, limit)
	}
	stop := context.AfterFunc(other, cancel)
	return ctx, func() { stop(); cancel() }
}

// pause waits between two laps. It fails at once if the node asked for more patience
// than the caller has.
func (c *Client) pause(ctx context.Context, hint time.Duration, n int, limit time.Duration) error {
	d := fullJitter(n, limit, c.jitter())
	if hint > 0 {
		d = backoffWithHint(hint, n, limit, c.jitter())
		if end, ok := ctx.Deadline(); ok && time.Until(end) < hint {
			return context.DeadlineExceeded
		}
	}
	return sleep(ctx, d)
}

// forwardKey asks a node that does not lead to ask the leader.
const forwardKey = "x-seatkeeper-forward"

// attempt is one try on one node, bounded in time.
func (c *Client) attempt(ctx context.Context, addr string, timeout time.Duration, send try) (Instant, verdict) {
	if timeout == 0 {
		timeout = c.cfg.AttemptTimeout
	}
	k, err := c.links.take(addr)
	if err != nil {
		return 0, judge(err, false)
	}
	defer c.links.put(k)
	if c.cfg.Token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+c.cfg.Token)
	}
	if c.cfg.Forward {
		ctx = metadata.AppendToOutgoingContext(ctx, forwardKey, "1")
	}
	one := &oneTry{link: k, limit: timeout, until: time.Now().Add(timeout), identify: c.mayMeetSeveral()}
	defer one.end()
	var via peer.Peer // filled when the request was given to a connection
	sent := c.now()
	err = send(ctx, one, grpc.Peer(&via))
	v := judge(err, via.Addr != nil)
	v.cluster = one.cluster
	c.routes.Identify(addr, v.cluster)
	if v.kind == refused && v.err.Reason == NotUpgraded && len(status.Convert(err).Details()) == 0 {
		v.err.Message = olderNode(ctx, addr, one, v.err.Message)
	}
	switch {
	case err == nil || v.kind == refused || len(status.Convert(err).Details()) > 0:
		c.links.noteHeard(k, c.now())
	case ctx.Err() == nil && one.over():
		v.silent = true
		c.links.retireSilent(addr, k, sent)
	}
	return sent, v
}

// oneTry is a connection for one try: whatever is sent over it has until then. A request on the
// stream that sessions share keeps to that by a timer, which costs less than a context.
type oneTry struct {
	*link
	limit time.Duration
	until time.Time // limit after the beginning
	ends  []context.CancelFunc
	// identify asks the node for its cluster.
	identify bool
	cluster  string
}

// Invoke sends a unary request.
func (t *oneTry) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	ctx, cancel := context.WithDeadline(ctx, t.until)
	defer cancel()
	if !t.identify {
		return t.link.Invoke(ctx, method, args, reply, opts...)
	}
	var header metadata.MD
	err := t.link.Invoke(askForCluster(ctx), method, args, reply, append(slices.Clip(opts), grpc.Header(&header))...)
	t.cluster = clusterIn(header)
	return err
}

// NewStream opens a stream that ends with the try.
func (t *oneTry) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	ctx, cancel := context.WithDeadline(ctx, t.until)
	t.ends = append(t.ends, cancel)
	return t.link.NewStream(ctx, desc, method, opts...)
}

// over says whether the time of the try is over.
func (t *oneTry) over() bool { return !time.Now().Before(t.until) }

func (t *oneTry) end() {
	for _, cancel := range t.ends {
		cancel()
	}
}

// hopKey asks a node for its own word, without asking others.
const hopKey = "x-seatkeeper-hop"

// olderNode words the bare "unimplemented" of a node that is too old to explain itself.
func olderNode(ctx context.Context, addr string, cc grpc.ClientConnInterface, what string) string {
	version := "an older version"
	answer, err := pb.NewClusterClient(cc).Status(metadata.AppendToOutgoingContext(ctx, hopKey, "1"), &pb.StatusRequest{Stale: true})
	if err == nil && len(answer.GetNodes()) == 1 && answer.Nodes[0].GetVersion() != "" {
		version = "version " + answer.Nodes[0].Version
	}
	return addr + " runs " + version + ", which does not know this request (" + what + "): upgrade it, or use a program of its version"
}

// oneLap is the key of a context whose calls ask each node once only.
type oneLap struct{}

// Invoke makes Client a connection for the generated clients: any call is retried and
// redirected like the SDK's own. It implements grpc.ClientConnInterface.
func (c *Client) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	p := plan{once: !repeatable(method, args), attempt: max(operatorAttempt, c.cfg.AttemptTimeout), laps: c.cfg.RetryCount, inTurn: aboutSeats(method)}
	if ctx.Value(oneLap{}) != nil {
		p.laps = 1
	}
	switch r := args.(type) {
	case interface{ GetWaitMs() uint32 }:
		p.attempt += time.Duration(r.GetWaitMs()) * time.Millisecond
	case *pb.StatusRequest: // small, and wanted soon: one hanging node is not to cost all the time there is
		p.attempt = c.cfg.AttemptTimeout
	}
	_, err := c.do(ctx, p, func(ctx context.Context, cc grpc.ClientConnInterface, more ...grpc.CallOption) error {
		return cc.Invoke(ctx, method, args, reply, append(opts[:len(opts):len(opts)], more...)...)
	})
	return err
}

// NewStream is refused: a stream belongs to one node and cannot be retried on another.
func (c *Client) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, errors.New("seatkeeper client: streams are not supported")
}

// repeatable says whether sending the request twice is the same as sending it once.
func repeatable(method string, args any) bool {
	switch r := args.(type) {
	case *pb.CheckoutRequest:
		return r.Seq != 0 && r.SessionId != ""
	case *pb.BorrowRequest:
		return r.Seq != 0 && r.SessionId != ""
	case *pb.RotateBorrowKeyRequest:
		return false
	case *pb.LicenseApplyRequest, *pb.LicenseRemoveRequest, *pb.TransferLeadershipRequest, *pb.RemovePeerRequest,
		*pb.QueueCancelRequest, *pb.LiftFenceRequest:
		return false
	case interface{ GetTokenDigest() []byte }: // a new token: the same only if it was minted here
		return len(r.GetTokenDigest()) > 0
	}
	return method != ""
}

// reasonIs says whether err is a refusal for this reason.
func reasonIs(err error, reason lease.Reason) bool { return err != nil && ReasonOf(err) == reason }

// sleep waits for d or until ctx ends.
func sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-t.C:
		return nil
	}
}
