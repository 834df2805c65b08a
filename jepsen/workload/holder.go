package workload

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	mathrand "math/rand/v2"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// holder is a session that the worker manages without the SDK's session logic. A holder numbers its requests, and
// retries with the same number if an outcome is unknown. A holder computes lease deadlines with the SDK's rules.
type holder struct {
	api       api
	recording *recording
	rng       *mathrand.Rand
	tenant    string
	user      string
	host      string
	spelled   int // selects the spelling of user and host in the next session

	id, secret       string
	incarnation, seq uint64
	held             map[uint64]*hold
	nextHeartbeat    client.Instant
	bug              string
	// The next checkout uses queue, wait and booking. The field queue limits the checkout's time in the wait queue, and
	// wait limits how long the server may delay its response. The field booking names the booking to use.
	queue, wait time.Duration
	booking     string
	// again is a request with an unknown outcome, which must be retried.
	again *asked
	// crashed lists the earlier sessions that every checkout replaces, until a response confirms that they have ended.
	crashed []*pb.CrashedSession
}

type hold struct {
	lease  history.Lease
	belief client.Belief
}

// asked is a numbered request that may need to be retried.
type asked struct {
	checkout *pb.CheckoutRequest
	checkin  *pb.CheckinRequest
	request  string
	// unsure is true if an earlier attempt may have taken effect.
	unsure bool
}

func newHolder(a api, w *worker, tenant string) *holder {
	v := w.recording
	h := &holder{api: a, recording: v, rng: w.rng, tenant: tenant, bug: w.cfg.Bug, spelled: firstSpelling(v.client)}
	h.newSession()
	return h
}

// newSession starts a new session, and records the loss of all leases of the old one.
func (h *holder) newSession() {
	h.loseAll("session_unknown")
	var id [16]byte
	var secret [32]byte
	_, _ = rand.Read(id[:])
	_, _ = rand.Read(secret[:])
	h.id, h.secret = hex.EncodeToString(id[:]), hex.EncodeToString(secret[:])
	h.user, h.host = spelling(h.recording.client, h.spelled)
	h.spelled++
	h.incarnation, h.seq, h.again = 1, 0, nil
	h.held = map[uint64]*hold{}
	h.nextHeartbeat = 0
}

// maxReplaced is the documented limit on the sessions that one checkout replaces.
const maxReplaced = 4

// crash simulates a crash, after which another job starts with the crashed job's credentials. The new job has its own
// session, and its checkouts replace the old one.
func (h *holder) crash() {
	h.loseAll(history.CauseCrashed)
	h.crashed = append(h.crashed, &pb.CrashedSession{SessionId: h.id, SessionSecret: h.secret, Incarnation: h.incarnation})
	h.crashed = h.crashed[max(0, len(h.crashed)-maxReplaced):]
	h.newSession()
}

// loseAll records that the client no longer believes that it holds any lease. Call loseAll before sending a request
// that may free a seat.
func (h *holder) loseAll(cause string) {
	for _, id := range h.ids() {
		h.lose(id, cause)
	}
}

func (h *holder) lose(id uint64, cause string) {
	x := h.held[id]
	if x == nil {
		return
	}
	delete(h.held, id)
	if x.belief.State(client.SystemClock()) != client.Lost {
		h.recording.observe(history.FLost, h.id, &history.Lost{ID: id, Token: x.lease.Token, At: h.recording.r.Now(), Cause: cause})
	}
}

func (h *holder) ids() []uint64 {
	ids := make([]uint64, 0, len(h.held))
	for id := range h.held {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids
}

// sweep forgets the leases whose deadline has passed.
func (h *holder) sweep() {
	now := client.SystemClock()
	for id, x := range h.held {
		if x.belief.State(now) == client.Lost {
			delete(h.held, id)
		}
	}
}

// confirm records a lease from the response to a request that was sent at the given time. A lease that the client is
// checking in is ignored, even if the cluster has not processed the check-in yet.
func (h *holder) confirm(sent client.Instant, l *pb.Lease) {
	if h.returning(l.Id) {
		return
	}
	if h.bug == BugReceipt {
		sent = client.SystemClock()
	}
	x := h.held[l.Id]
	if x == nil || x.lease.Token != l.FencingToken {
		x = &hold{}
		h.held[l.Id] = x
	}
	x.lease = leaseOf(l)
	if l.State == "active" || l.State == "" {
		x.belief.Confirm(sent, time.Duration(l.RemainingMs)*time.Millisecond, time.Duration(l.GraceMs)*time.Millisecond)
	}
	// Read the history's clock before the SDK's clock, so that the recorded deadline is never later than the real one.
	at, now := h.recording.r.Now(), client.SystemClock()
	if left := x.belief.Remaining(now); left > 0 {
		h.recording.observe(history.FBelieve, h.id, &history.Believe{Lease: x.lease, At: h.recording.r.Now(), Until: at + int64(left)})
	}
}

// returning reports whether a pending check-in includes the lease.
func (h *holder) returning(id uint64) bool {
	if h.again == nil || h.again.checkin == nil {
		return false
	}
	refs := h.again.checkin.Refs
	return len(refs) == 0 || slices.ContainsFunc(refs, func(r *pb.LeaseRef) bool { return r.Id == id })
}

func leaseOf(l *pb.Lease) history.Lease {
	x := history.Lease{ID: l.Id, Handle: uint64(l.Handle), Feature: l.Feature, Version: l.Version, Count: int(l.Count),
		Token: l.FencingToken, State: l.State, RemainingMS: int64(l.RemainingMs), GraceMS: int64(l.GraceMs)}
	for _, s := range l.Seats {
		x.Seats = append(x.Seats, int(s))
	}
	return x
}

func leasesOf(list []*pb.Lease) []history.Lease {
	var out []history.Lease
	for _, l := range list {
		out = append(out, leaseOf(l))
	}
	return out
}

// op returns the history record for a request in this session.
func (h *holder) op(f history.F, request string, seq uint64, value any) history.Op {
	return history.Op{F: f, Value: value, Request: request, Session: h.id, Incarnation: h.incarnation, Seq: seq}
}

// checkout requests the items. To repeat an application's request, the caller passes the same request ID again.
func (h *holder) checkout(ctx context.Context, request string, items ...history.Item) ([]history.Lease, error) {
	h.seq++
	r := &pb.CheckoutRequest{User: h.user, Host: h.host, InstanceId: h.recording.client, SessionId: h.id, SessionSecret: h.secret,
		Incarnation: h.incarnation, Seq: h.seq, Tenant: h.tenant,
		WaitMs: uint32(h.wait.Milliseconds()), QueueMs: uint32(h.queue.Milliseconds()), Booking: h.booking, Replaces: h.crashed}
	for _, it := range items {
		r.Items = append(r.Items, itemOf(it))
	}
	return h.sendCheckout(ctx, &asked{checkout: r, request: request})
}

func itemOf(it history.Item) *pb.Item {
	x := &pb.Item{Feature: it.Feature, Version: it.Version, Count: int32(it.Count)}
	if it.Variant != "" {
		x.Accept = &pb.Accept{Variant: it.Variant}
	}
	return x
}

func (h *holder) sendCheckout(ctx context.Context, a *asked) ([]history.Lease, error) {
	r := a.checkout
	ask := history.Checkout{Tenant: r.Tenant, User: r.User, Host: r.Host, WaitMS: int64(r.WaitMs), QueueMS: int64(r.QueueMs), Booking: r.Booking}
	for _, it := range r.Items {
		ask.Items = append(ask.Items, history.Item{Feature: it.Feature, Version: it.Version, Variant: it.Accept.GetVariant(), Count: int(it.Count)})
	}
	for _, x := range r.Replaces {
		ask.Replaces = append(ask.Replaces, history.Crashed{Session: x.SessionId, Incarnation: x.Incarnation})
	}
	var answer *pb.CheckoutResponse
	var sent client.Instant
	o := h.recording.do(h.op(history.FCheckout, a.request, r.Seq, &ask), func() outcome {
		var err error
		sent = client.SystemClock()
		if answer, err = h.api.Checkout(ctx, r); err != nil {
			return outcome{err: err}
		}
		got := ask
		got.Result, got.Replayed, got.Leases = history.Granted, answer.Replayed, leasesOf(answer.Leases)
		got.Replaced = answer.GetReplaced()
		return outcome{value: &got, index: answer.RaftIndex, term: answer.Term}
	})
	if h.after(a, o.err); o.err != nil {
		return nil, o.err
	}
	if answer.GetReplaced() {
		h.crashed = nil
	}
	for _, l := range answer.Leases {
		h.confirm(sent, l)
	}
	h.scheduleHeartbeat(answer.Session, sent)
	return leasesOf(answer.Leases), nil
}

// after handles the outcome of a request. If the outcome is unknown, the request is kept for a retry. If the session is
// no longer valid, a new session is started.
func (h *holder) after(a *asked, err error) {
	h.again = nil
	if err == nil {
		return
	}
	switch typ, _, _ := classify(err); typ {
	case history.Info:
		a.unsure = true
		h.again = a
		return
	case history.Fail:
		if a.unsure { // this attempt had no effect, but an earlier one may have
			h.again = a
			return
		}
		h.seq-- // the server never saw this sequence number
		return
	}
	switch reasonOf(err) {
	case sessionUnknown, fenced, staleRequest:
		h.newSession()
	}
}

// retryPending retries the last request if its outcome is unknown. The first result is false if there was nothing to
// retry.
func (h *holder) retryPending(ctx context.Context) (bool, error) {
	a := h.again
	switch {
	case a == nil:
		return false, nil
	case a.checkout != nil && h.bug == BugNewRequest:
		h.newSession()
		h.seq = 1
		a.checkout.SessionId, a.checkout.SessionSecret, a.checkout.Incarnation, a.checkout.Seq = h.id, h.secret, 1, 1
		_, err := h.sendCheckout(ctx, a)
		return true, err
	case a.checkout != nil:
		_, err := h.sendCheckout(ctx, a)
		return true, err
	}
	return true, h.sendCheckin(ctx, a)
}

func (h *holder) scheduleHeartbeat(s *pb.Session, sent client.Instant) {
	every := time.Duration(s.GetHeartbeatMs()) * time.Millisecond
	if every == 0 {
		every = time.Second
	}
	h.nextHeartbeat = sent.Add(every - time.Duration(h.rng.Float64()*0.2*float64(every)))
}

func (h *holder) heartbeatDue() bool {
	return len(h.held) > 0 && client.SystemClock() >= h.nextHeartbeat
}

func (h *holder) renew(ctx context.Context) error {
	r := &pb.RenewRequest{SessionId: h.id, SessionSecret: h.secret, Incarnation: h.incarnation, Tenant: h.tenant}
	ask := history.Renew{}
	for _, id := range h.ids() {
		token := h.held[id].lease.Token
		r.Held = append(r.Held, &pb.LeaseRef{Id: id, FencingToken: token})
		ask.Held = append(ask.Held, history.Ref{ID: id, Token: token})
	}
	var answer *pb.RenewResponse
	var sent client.Instant
	o := h.recording.do(h.op(history.FRenew, "", 0, &ask), func() outcome {
		var err error
		sent = client.SystemClock()
		if answer, err = h.api.Renew(ctx, r); err != nil {
			return outcome{err: err}
		}
		got := ask
		got.Result, got.Leases = history.Done, leasesOf(answer.Leases)
		for _, l := range answer.Lost {
			got.Lost = append(got.Lost, history.Ended{ID: l.Id, Token: l.FencingToken, Feature: l.Feature, Reason: l.Reason})
		}
		return outcome{value: &got, index: answer.RaftIndex, term: answer.Term}
	})
	if o.err != nil {
		h.nextHeartbeat = client.SystemClock().Add(200 * time.Millisecond)
		switch reasonOf(o.err) {
		case sessionUnknown, fenced:
			h.newSession()
		}
		return o.err
	}
	alive := map[uint64]bool{}
	for _, l := range answer.Leases {
		alive[l.Id] = true
		h.confirm(sent, l)
	}
	for _, id := range h.ids() {
		if !alive[id] {
			h.lose(id, "not_confirmed")
		}
	}
	h.scheduleHeartbeat(answer.Session, sent)
	return nil
}

// resume simulates a restart of the application. The client forgets its leases, increments its incarnation number, and
// sends a heartbeat to learn which leases the session still holds.
func (h *holder) resume(ctx context.Context) error {
	h.loseAll(history.CauseCrashed)
	h.incarnation++
	h.seq, h.again = 0, nil
	h.api.Drop()
	return h.renew(ctx)
}

// checkin releases the given leases, or all leases if no IDs are given. If end is true, checkin also closes the
// session.
func (h *holder) checkin(ctx context.Context, end bool, ids ...uint64) error {
	h.seq++
	r := &pb.CheckinRequest{SessionId: h.id, SessionSecret: h.secret, Incarnation: h.incarnation, Seq: h.seq, Close: end, Tenant: h.tenant}
	for _, id := range ids {
		if x := h.held[id]; x != nil {
			r.Refs = append(r.Refs, &pb.LeaseRef{Id: id, FencingToken: x.lease.Token})
		}
	}
	if len(ids) == 0 {
		ids = h.ids()
	}
	for _, id := range ids {
		h.lose(id, history.CauseReleased)
	}
	return h.sendCheckin(ctx, &asked{checkin: r, request: h.recording.newRequest()})
}

func (h *holder) sendCheckin(ctx context.Context, a *asked) error {
	r := a.checkin
	ask := history.Checkin{Close: r.Close}
	for _, ref := range r.Refs {
		ask.Refs = append(ask.Refs, history.Ref{ID: ref.Id, Token: ref.FencingToken})
	}
	o := h.recording.do(h.op(history.FCheckin, a.request, r.Seq, &ask), func() outcome {
		answer, err := h.api.Checkin(ctx, r)
		if err != nil {
			return outcome{err: err}
		}
		got := ask
		got.Result, got.Replayed = history.Done, answer.Replayed
		for _, l := range answer.Released {
			got.Released = append(got.Released, history.Ended{ID: l.Id, Token: l.FencingToken, Feature: l.Feature, Count: int(l.Count), Reason: l.Reason})
		}
		return outcome{value: &got, index: answer.RaftIndex, term: answer.Term}
	})
	if h.after(a, o.err); o.err == nil && r.Close {
		h.newSession()
	}
	return o.err
}

// closeSession closes the session at the end of a run, retrying until ctx is done.
func (h *holder) closeSession(ctx context.Context) error {
	if h.seq == 0 && len(h.held) == 0 && h.again == nil {
		return nil // the session was never opened
	}
	for {
		err := h.finish(ctx)
		if err == nil || ctx.Err() != nil {
			return err
		}
		select {
		case <-ctx.Done():
		case <-time.After(100 * time.Millisecond):
		}
	}
}

func (h *holder) finish(ctx context.Context) error {
	one, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if h.again != nil {
		if _, err := h.retryPending(one); h.again != nil {
			return err
		}
	}
	if h.seq == 0 {
		return nil // the retry already ended the old session
	}
	err := h.checkin(one, true)
	var e *client.Error
	if errors.As(err, &e) && reasonOf(err) == sessionUnknown {
		return nil
	}
	return err
}
