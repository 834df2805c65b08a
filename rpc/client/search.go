package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/rpc/client/internal/route"
)

// startPatience is how long a program that starts goes on while every address turns it away: no
// election mends that, and somebody waits for the program. startPause lies between its laps.
const (
	startPatience = 1500 * time.Millisecond
	startPause    = 250 * time.Millisecond
)

// search is the state of one call on its way to an answer.
type search struct {
	c      *Client
	plan   plan
	lap    route.Lap
	laps   int
	answer answer
	last   *Error
	led    bool // last names a leader
	hint   time.Duration
	asked  []string // clusters whose member list was asked for during this call
	// tries of this lap, and those of them that failed for a certificate
	tries, certificates int
	tried               []string // addresses, in all laps
	// hopeful: some try was not turned away at once. firstLap is when that lap ended.
	hopeful  bool
	firstLap time.Time
	// refusal is the one that says most of the clusters that were passed over.
	refusal *Error
}

// note takes in a try that brought no answer.
func (s *search) note(addr string, v verdict) {
	// That nobody leads is the trouble; which nodes are down besides says less.
	leaderless := s.last != nil && s.last.Reason == NotLeader && !s.led && v.err.Reason == Unreachable
	if s.last == nil || v.err.Message != "" && !errors.Is(v.err.Cause, context.Canceled) && !leaderless {
		s.last, s.led = v.err, v.leader != ""
	}
	if !slices.Contains(s.tried, addr) {
		s.tried = append(s.tried, addr)
	}
	s.hint = max(s.hint, v.err.RetryAfter)
	s.tries++
	if v.kind == notHere && isCertificateError(v.err.Message) {
		s.certificates++
	}
	s.hopeful = s.hopeful || v.err.Reason != Unreachable || !isNoServerError(v.err.Message)
	if v.kind == busy {
		// The others would only send us back: wait, then ask this node again.
		s.lap.Over, s.lap.Slow = true, nil
		return
	}
	s.answer.doubted = s.answer.doubted || v.kind == doubtful
	s.c.routes.Failed(addr, v.silent, s.c.now())
}

// nextLap pauses and begins another lap, if one is worth it.
func (s *search) nextLap(ctx context.Context) (again bool, cause error) {
	if s.laps++; s.laps == 1 {
		s.firstLap = time.Now()
	}
	p, limit := s.plan, s.plan.pauseLimit
	switch {
	case p.laps > 0 && s.laps >= p.laps, s.allPassed():
		return false, nil
	case !p.patient && s.tries > 0 && s.certificates == s.tries:
		return false, nil // asking again makes no certificate better
	case p.starting && p.laps == 0 && !s.hopeful:
		if time.Since(s.firstLap) >= startPatience {
			return false, nil
		}
		limit = min(limit, startPause)
	}
	if err := s.c.pause(ctx, s.hint, s.laps-1, limit); err != nil {
		return false, err
	}
	s.lap = route.Lap{Cluster: p.cluster, Passed: s.lap.Passed}
	s.hint, s.tries, s.certificates = 0, 0, 0
	return true, nil
}

// giveUp ends a search without an answer.
func (s *search) giveUp(cause error) (answer, error) {
	s.answer.cluster = ""
	if s.refusal != nil && s.allPassed() {
		return s.answer, s.refusalOfAll()
	}
	e := giveUp(s.last, s.answer.doubted, cause)
	e.Message = describeConnError(s.tried, e.Message)
	if s.c.ctx.Err() != nil {
		e.Reason, e.Message, e.Final = Closed, "client is closed", true
	}
	return s.answer, e
}
