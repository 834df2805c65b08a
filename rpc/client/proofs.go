package client

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/proof"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/proofcheck"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// proveEvery is how often a heartbeat asks for a proof.
	proveEvery = time.Hour
	// proveSlack is the time for that heartbeat to come, where the last proof was of a lease near its
	// deadline.
	proveSlack = 10 * time.Minute
	// proveRetry is the longest pause before a proof that did not come is requested again.
	proveRetry = time.Minute
)

func (c Config) examiner() (*proofcheck.Examiner, error) {
	if len(c.VendorKeys) == 0 {
		return nil, nil
	}
	verifier, err := proof.NewVerifier(c.VendorKeys, c.RequireBound)
	if err != nil {
		return nil, err
	}
	if dir, err := os.UserConfigDir(); err == nil && c.MarkFile == "" {
		c.MarkFile = filepath.Join(dir, "seatkeeper", "clusters.json")
	}
	e := &proofcheck.Examiner{Verifier: verifier, Marks: proofcheck.LoadMarks(c.MarkFile)}
	switch {
	case c.RefuseForked:
	case c.OnForked != nil:
		e.OnForked = func(err error) { c.OnForked(proofError(err)) }
	default:
		e.OnForked = func(err error) { slog.Warn(err.Error()) }
	}
	return e, nil
}

// proofError gives an error of package proof the form of all errors.
func proofError(err error) *Error {
	if r, ok := errors.AsType[*lease.Refusal](err); ok {
		return &Error{Reason: r.Reason, Message: r.Message, Final: r.Final}
	}
	return &Error{Reason: NotGenuine, Message: err.Error(), Final: true}
}

func proofOf(p *pb.Proof) proof.Proof {
	return proof.Proof{Statement: p.GetStatement(), Licences: p.GetLicenses()}
}

// proven is what the last proof of a lease has shown.
type proven struct {
	seat proof.Seat
	// due is when the next one is asked for. No answer without one extends the lease beyond until,
	// whatever time it promises.
	due, until Instant
	// missing: it was asked for, and did not come.
	missing bool
}

// prove takes in a genuine seat of a statement whose request was sent at sent.
func (h *holding) prove(sent Instant, st *proof.Statement, seat proof.Seat) {
	due := sent.Add(proveEvery)
	h.proven = &proven{seat: seat, due: due, until: due.Add(proveSlack + proofcheck.Life(st, seat.ID))}
	h.feature, h.version, h.licence = seat.Feature, seat.Version, licenceOfSeat(seat)
	h.count, h.seats = len(seat.Seats), seat.Seats
}

// evidence is what came of a challenge; its zero value says that there was none.
type evidence struct {
	asked, missing bool
	statement      *proof.Statement
	seats          []proof.Seat // of a checkout's leases, in their order
	err            error
}

// examine opens the proof of an answer. It takes its time: the caller does not hold mu.
func (c *Client) examine(challenge proofcheck.Challenge, p *pb.Proof) (ev evidence) {
	if challenge.Nonce != "" {
		ev.asked, ev.missing = true, p.GetStatement() == ""
		ev.statement, ev.err = c.examiner.Answer(challenge, proofOf(p))
	}
	return ev
}

// proofDue says whether the next heartbeat asks for a proof. The caller holds mu.
func (s *Session) proofDue() bool {
	if s.c.examiner == nil {
		return false
	}
	now := s.c.now()
	for _, h := range s.held {
		if now >= h.proven.due {
			return true
		}
	}
	return s.resuming
}

// paceByProofs brings the next heartbeat forward, so that it comes within the vendor's bound on the lease
// time and when a proof is due, whatever interval the server asks for. It follows each response to a
// request that was sent at sent. The caller holds mu.
func (s *Session) paceByProofs(sent Instant) {
	for _, h := range s.held {
		if h.proven == nil {
			continue
		}
		if every := max(h.proven.seat.MaxLeaseTime/lease.HeartbeatFraction, minHeartbeat); h.proven.seat.MaxLeaseTime > 0 {
			s.heartbeat, s.nextBeat = min(s.heartbeat, every), min(s.nextBeat, sent.Add(every))
		}
		if h.proven.missing {
			s.nextBeat = min(s.nextBeat, sent.Add(proveRetry))
		} else {
			s.nextBeat = min(s.nextBeat, h.proven.due)
		}
	}
}

// passesProof says whether a heartbeat may confirm a lease. One that is not genuine ends, and is
// given back. The caller holds mu.
func (s *Session) passesProof(h *holding, l *pb.Lease, sent Instant, ev evidence) bool {
	var seat proof.Seat
	err := ev.err
	switch {
	case s.c.examiner == nil, h.proven != nil && !ev.asked:
		return true
	case h.proven != nil && ev.missing && h.state(s.c.now()) != Lost:
		// An older build may lead for a moment of an upgrade. The lease runs out as if nobody answered.
		h.proven.missing = true
		return false
	case err != nil:
	case !ev.asked:
		err = ErrNotGenuine
	case h.proven != nil:
		seat, err = h.proven.seat, ev.statement.Holds(h.proven.seat)
	default: // of the run before
		seat, err = s.c.examiner.Check(ev.statement, proof.Want{Ref: h.ref, Item: Item{Feature: l.Feature, Count: int(l.Count)}, Session: s.id.String()}, time.Now())
	}
	if err != nil {
		s.drop(h.ref, proofError(err).Reason)
		s.returning[h.ref.ID], s.untidy = h.ref, true
		return false
	}
	h.prove(sent, ev.statement, seat)
	return true
}

// reject gives back what a checkout got and could not prove. Another vendor may have a feature of
// the same name, so a session that holds nothing else goes on to other clusters.
func (s *Session) reject(ctx context.Context, gen uint64, w *wish, resp *pb.CheckoutResponse, why error) *Error {
	s.mu.Lock()
	for _, l := range resp.Leases {
		if ref := refOf(l); s.held[ref.ID] == nil && gen == s.gen {
			s.returning[ref.ID] = ref
		}
	}
	back := s.toReturn()
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	_ = s.giveAllBack(ctx, back) // the heartbeat comes back to what stays
	e := proofError(why)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.beatNow()
	// A seat that was left over from an earlier licence may have stood in the way of a good one.
	w.again = e.Reason == lease.NoSeats && w.rejected == nil
	w.rejected = e
	if e.Reason == NotGenuine && s.cluster != "" && !slices.Contains(w.passed, s.cluster) && len(w.passed) < maxAddresses &&
		gen == s.gen && s.over == nil && len(s.held)+len(s.returning) == 0 && s.waiting == 1 {
		w.passed, w.again = append(w.passed, s.cluster), true
		s.mint()
	}
	return e
}

// Prove has the cluster prove the session's leases to somebody else, such as a program behind an
// agent, with all licences that the proof names. The proof is empty if the session holds nothing at
// the cluster, or the cluster is too old to give one.
func (s *Session) Prove(ctx context.Context, nonce string) (proof.Proof, error) {
	s.mu.Lock()
	over, held := s.over, len(s.held)
	s.mu.Unlock()
	if over != nil {
		return proof.Proof{}, over
	}
	if held == 0 {
		return proof.Proof{}, nil
	}
	ctx, cancel := s.within(ctx, 0)
	defer cancel()
	resp, err := s.beatFor(ctx, nonce)
	return proofOf(resp.GetProof()), err
}
