package client

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// This file says how each kind of call is retried. Other files name a policy, or ask for a plan, and set none of their fields.

// policy is what all calls of one kind have in common.
type policy struct {
	rounds rounds
	// once prevents a retry after an attempt whose outcome is unknown.
	once bool
	// read marks a request that changes nothing, so its outcome is never unknown.
	read bool
	// lengthens doubles the timeout after each attempt without a response, because a slow link may be the cause.
	lengthens bool
	// returnBusy returns an "overloaded" response to the caller instead of retrying it. The cluster may have
	// recorded that response for the request's sequence number, and would only repeat it.
	returnBusy bool
	// retryTLS keeps retrying after certificate errors, so that a lease survives a certificate rotation.
	retryTLS bool
	// impatient gives up after startupTimeout if the only known node has lost its data, instead of waiting for its repair.
	impatient bool
	// bounded is true if the context already has a deadline and is canceled when the client closes.
	bounded bool
	// tryOtherClusters moves on to the next cluster if one does not have the requested license or session. It
	// has no effect if the plan names a cluster.
	tryOtherClusters bool
	// urgent marks a request whose connection a busy node should accept first.
	urgent bool
	// awaited marks a short request to the leader that a program waits for; see untilReplaced.
	awaited bool
}

// rounds says how often a call tries all nodes.
type rounds uint8

const (
	configuredRounds rounds = iota // Config.RetryCount
	oneRound
	untilDone // until the context is done
)

// The policies of a session's requests.
var (
	checkoutPolicy  = policy{tryOtherClusters: true, awaited: true, bounded: true, returnBusy: true}
	pollPolicy      = policy{tryOtherClusters: true, bounded: true, returnBusy: true, rounds: oneRound}
	checkinPolicy   = policy{tryOtherClusters: true, awaited: true, bounded: true}
	leavePolicy     = policy{tryOtherClusters: true, urgent: true, rounds: oneRound}
	closePolicy     = policy{tryOtherClusters: true, awaited: true, urgent: true}
	heartbeatPolicy = policy{tryOtherClusters: true, awaited: true, retryTLS: true, urgent: true, rounds: untilDone}
	batchPolicy     = policy{tryOtherClusters: true, rounds: untilDone}
)

// methodPolicy returns the policy of a call through a generated client, which follows from the table of methods.
func methodPolicy(row wire.Method, safety wire.Safety) policy {
	return policy{
		once:             !safety.Repeatable(),
		read:             safety == wire.ReadOnly,
		tryOtherClusters: row.AnyCluster,
		urgent:           !row.RequestsSeats,
		impatient:        !row.RequestsSeats,
		lengthens:        !row.RequestsSeats && !row.AnyCluster,
	}
}

// plan is a policy together with the timeouts and the circumstances of one call.
type plan struct {
	policy
	// attempt is the timeout of one attempt on one node. If it is 0, Config.AttemptTimeout is used.
	attempt time.Duration
	// pauseLimit caps the delay between two rounds over the nodes. If it is 0, Config.RetryInterval is used.
	pauseLimit time.Duration
	// retryUntil, if not zero, is the time after which no new round over the nodes begins.
	retryUntil time.Time
	// patience, if not 0, marks a scheduled heartbeat or a waiter's request. It extends the attempt timeout once
	// the request needs a new connection. After a failover a whole fleet reconnects, and if every client
	// abandoned a slow handshake for another, none would finish.
	patience time.Duration
	// cluster, if not empty, is the only cluster whose responses are accepted. passed lists clusters to skip.
	cluster string
	passed  []string
	// epoch, if not 0, is that of the session whose secret the request contains.
	epoch uint64
	// starting makes the call give up after startupTimeout if every address refuses the connection.
	starting bool
	// untimed is true if the context's deadline is only the default one.
	untimed bool
	// forward asks each node to forward the request, until one responds without serving it.
	forward bool
	// waits is true if long requests may follow this one.
	waits bool
}

// maxLaps returns the number of rounds after which a call gives up, or 0 if only its context limits it.
func (c *Client) maxLaps(p policy) int {
	switch p.rounds {
	case oneRound:
		return 1
	case untilDone:
		return 0
	}
	return c.cfg.RetryCount
}

// plan returns the plan of one of the session's requests. An attempt on one node may take at most a third of the heartbeat
// interval. The caller must hold mu, as for the other plans of a session.
func (s *Session) plan(kind policy) plan {
	p := plan{policy: kind, attempt: s.c.cfg.AttemptTimeout, pauseLimit: s.c.cfg.RetryInterval, cluster: s.cluster, epoch: s.epoch}
	if s.heartbeat > 0 {
		p.attempt = max(min(p.attempt, s.heartbeat/3), minAttemptTimeout)
		p.pauseLimit = max(min(p.pauseLimit, s.heartbeat/3), initialBackoff)
	}
	return p
}

// checkoutPlan is for one attempt of a checkout that may wait for the time left.
func (s *Session) checkoutPlan(w *pendingCheckout, left time.Duration) plan {
	p := s.plan(checkoutPolicy)
	p.starting = !s.answered && left == 0
	p.forward = s.c.mayForward()
	p.untimed = w.untimed
	p.patience = w.patience(left)
	p.passed = w.passed
	p.waits = left > pingAfter
	return p
}

// pollPlan is for a request that waits at a node for the given time.
func (s *Session) pollPlan(w *pendingCheckout, poll, left time.Duration) plan {
	p := s.plan(pollPolicy)
	p.starting = !s.answered
	p.attempt += poll
	p.patience = w.patience(left)
	return p
}

func (s *Session) checkinPlan() plan {
	p := s.plan(checkinPolicy)
	p.starting = !s.answered
	p.forward = s.c.mayForward()
	return p
}

func (s *Session) leavingPlan(kind policy) plan {
	p := s.plan(kind)
	p.forward = s.c.mayForward()
	return p
}

// heartbeatPlan treats the heartbeat that resumes a session as a part of the program's start.
func (s *Session) heartbeatPlan(isScheduled, background bool) plan {
	p := s.plan(heartbeatPolicy)
	if background {
		p.attempt += backgroundDelay
	}
	switch {
	case s.resuming:
		p.forward = s.c.mayForward()
		p.starting = s.cfg.Remember == nil // an agent (which sets Remember) keeps trying for running programs
	case isScheduled:
		p.patience = max(p.attempt, s.heartbeat/3)
	}
	return p
}

// oneLap is a context key that limits a call through a generated client to one attempt per node.
type oneLap struct{}

// reportSlack lets a node's own timeout for a report expire first, because its error says what to do.
const reportSlack = time.Minute

// methodPlan is for a call through a generated client.
func (c *Client) methodPlan(ctx context.Context, row wire.Method, safety wire.Safety, args any) plan {
	p := plan{policy: methodPolicy(row, safety), attempt: max(operatorAttempt, c.cfg.AttemptTimeout)}
	if m, ok := args.(proto.Message); ok && p.lengthens {
		p.attempt += time.Duration(wire.Size(m)) * time.Second / slowestUpload
	}
	if row.Report {
		// A report may take minutes, and sending it to another node would only double the work. Keepalive pings detect a
		// node that has died. The call timeout therefore limits only the search for a node that accepts the report.
		p.attempt = wire.ReportTimeout + reportSlack
		if !hasDeadline(ctx) {
			p.retryUntil = time.Now().Add(c.cfg.CallTimeout)
		}
	}
	if ctx.Value(oneLap{}) != nil {
		p.rounds = oneRound
	}

	switch r := args.(type) {
	case interface{ GetWaitMs() uint32 }:
		p.attempt += time.Duration(r.GetWaitMs()) * time.Millisecond
	case *pb.StatusRequest: // status is cheap and urgent, so do not wait long for an unresponsive node
		p.attempt = c.cfg.AttemptTimeout
		p.lengthens = false
	}
	return p
}

// transferPlan is for the upload or download of a backup. Even a download is not repeated, because an error on the leader
// would be retried until transferLimit.
func transferPlan(method string) plan {
	read := wire.Methods[method].Safety(nil) == wire.ReadOnly
	return plan{policy: policy{once: true, read: read, returnBusy: true, impatient: true}, attempt: transferLimit}
}
