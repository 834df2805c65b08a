package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/route"
)

// startupTimeout is how long a starting program retries while every address refuses the connection. It is
// short because a leader election does not cause that failure, and a user is waiting for the program.
// startPause is the longest delay between two rounds in that time.
const (
	startupTimeout = 1500 * time.Millisecond
	startPause     = 250 * time.Millisecond
)

// search is the retry state of one call.
type search struct {
	c      *Client
	plan   plan
	lap    route.Lap
	laps   int
	answer answer
	// last is the most informative of the failed attempts, and failure classifies its error.
	last    verdict
	failure connection.Failure
	hint    time.Duration
	// follower is the last node that redirected this round, until it is asked to forward. leader is the address
	// that it named. fellBack is the follower while the current attempt asks it to forward.
	follower, leader, fellBack string
	// reconnected is true once a heartbeat has needed a new connection.
	reconnected bool
	asked       []string // clusters whose member list this call has refreshed
	// tries counts the attempts of the current round, and misconfigured counts those that failed because of a
	// certificate or an unsuitable proxy.
	tries, misconfigured int
	tried                []string // addresses that were tried in any round
	// mayRecover is true if any attempt failed for a reason other than a refused connection or a missing
	// network. firstLap is when the last reported attempt of the first round failed.
	mayRecover bool
	firstLap   time.Time
	// accepted is links.accepted when the call began.
	accepted int64
	// refusal is the most informative denial from the clusters that were skipped.
	refusal *Error
}

// note records a failed attempt that may be retried.
func (s *search) note(ctx context.Context, addr string, v verdict) {
	name, _ := route.SplitEndpoint(addr)
	failure := connection.Classify(v.err.Message)
	if s.c.tls == nil && !s.plan.retryTLS && failure.ClosedAtOnce && s.c.speaksTLS(ctx, name) {
		failure = connection.Classify(connection.RequiresTLS)
	}
	// An address from a file may be long gone, so the failure to reach it must neither prolong the call nor explain it.
	if v.err.Reason != Unreachable || !s.c.routes.OnlyRecalled(addr) {
		s.noteCause(name, v, failure)
	}
	s.hint = max(s.hint, v.err.RetryAfter)
	if v.err.Reason != Unreachable {
		s.plan.forward = false // the node may be unable to reach the leader
	}
	if v.kind == busy {
		// The other nodes would only redirect back to this one, so finish the round and retry it after a
		// delay.
		s.lap.Over = true
		s.lap.Slow = nil
		return
	}
	if s.plan.patience > 0 && v.err.Reason == Unreachable && failure.NoServer {
		s.c.links.drop(addr) // otherwise gRPC would keep reconnecting to a node that is down
	}
	s.answer.doubted = s.answer.doubted || v.kind == doubtful && !s.plan.read
	if v.err.Reason == Unreachable {
		s.lap.Unreached = append(s.lap.Unreached, addr)
	}
	s.c.routes.Failed(addr, v.silent, s.c.now())
}

// noteCause records what a failed attempt means for the call's error, and for how long the call keeps trying.
func (s *search) noteCause(name string, v verdict, failure connection.Failure) {
	// "No leader" explains the failure better than "this node is down", so keep that error.
	leaderless := s.last.err != nil && s.last.err.Reason == NotLeader && s.last.leader == "" && v.err.Reason == Unreachable
	// The same is true of a wrong certificate or proxy.
	wrongSetup := s.failure.WrongSetup() && failure.NoServer
	informative := v.err.Message != "" && !errors.Is(v.err.Cause, context.Canceled)
	if s.last.err == nil || informative && !leaderless && !wrongSetup {
		s.last = v
		s.failure = failure
	}
	if !slices.Contains(s.tried, name) {
		s.tried = append(s.tried, name)
	}

	s.tries++
	if v.kind == notHere && failure.WrongSetup() {
		s.misconfigured++
	}
	s.mayRecover = s.mayRecover || v.err.Reason != Unreachable || !failure.NoServer
	if s.laps == 0 {
		s.firstLap = time.Now()
	}
}

// nextLap waits and then starts another round over the nodes. It returns false if the call should give up.
func (s *search) nextLap(ctx context.Context) (again bool, cause error) {
	s.laps++
	if s.firstLap.IsZero() {
		s.firstLap = time.Now()
	}
	p, maxLaps := s.plan, s.c.maxLaps(s.plan.policy)
	limit := s.plan.pauseLimit
	switch {
	case maxLaps > 0 && s.laps >= maxLaps, s.allPassed():
		return false, nil
	case !p.retryUntil.IsZero() && !time.Now().Before(p.retryUntil):
		return false, context.DeadlineExceeded
	case !p.retryTLS && s.tries > 0 && s.misconfigured == s.tries:
		return false, nil // retrying cannot help until someone changes the setup
	case p.starting && maxLaps == 0 && !s.mayRecover,
		// Any address but the node's own may be a load balancer, which also leads to healthy nodes.
		(p.starting || p.impatient) && s.c.routes.KnowsOnly(s.last.lostAddress):
		if time.Since(s.firstLap) >= startupTimeout {
			return false, nil
		}
		limit = min(limit, startPause)
	}
	if ctx.Err() == nil {
		s.noteTrouble()
		notifyObserver(ctx, s.unreachableCause())
	}
	if err := s.c.pause(ctx, s.hint, s.laps-1, limit); err != nil {
		return false, err
	}
	s.restartLap()
	return true, nil
}

func (s *search) restartLap() {
	s.lap = route.Lap{Cluster: s.plan.cluster, Passed: s.lap.Passed}
	s.hint = 0
	s.tries = 0
	s.misconfigured = 0
	s.follower = ""
}

// noteTrouble records why no node has served the call, for the message of a lost lease.
func (s *search) noteTrouble() {
	if s.last.err != nil {
		message := s.describeFailure()
		s.c.trouble.Store(&message)
	}
}

func (s *search) describeFailure() string {
	s.failure.Accepted = s.c.links.accepted.Load() > s.accepted
	message := cmp.Or(s.failure.Describe(s.tried), "no node of the cluster responded")
	if s.last.err != nil && s.last.err.Reason == Unreachable {
		message = s.c.cfg.adviseUnreachable(message, s.failure)
	}
	return connection.Redact(message)
}

// giveUp returns the result of a call that has run out of attempts. If any attempt may have been applied, the reason is
// UnknownOutcome. Otherwise the reason is Unreachable or Overloaded.
func (s *search) giveUp(ctx context.Context, cause error) (answer, error) {
	s.answer.cluster = ""
	if s.refusal != nil && s.allPassed() {
		return s.answer, s.refusalOfAll()
	}
	if cause != nil && context.Cause(ctx) == context.DeadlineExceeded {
		cause = context.DeadlineExceeded // even if withSilenceTimeout has canceled the context
	}
	if cause != context.Canceled {
		s.noteTrouble()
	}
	last := cmp.Or(s.last.err, &Error{})
	e := &Error{Reason: Unreachable, Message: s.describeFailure(), RetryAfter: last.RetryAfter, Cause: cause}
	switch {
	case s.c.ctx.Err() != nil:
		e.Reason = Closed
		e.Message = "client is closed"
		e.Final = true
	case s.answer.doubted:
		e.Reason = UnknownOutcome
	case last.Reason == lease.Overloaded:
		e.Reason = lease.Overloaded
	case s.last.noLeader:
		e.Detail = cmp.Or(last.Detail, DetailNoLeader)
	case s.failure.CannotConnect():
		e.Detail = DetailCannotConnect
	}
	return s.answer, e
}
