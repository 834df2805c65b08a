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
	// proveEvery is how often a heartbeat requests a new proof.
	proveEvery = time.Hour
	// proveSlack is extra time to obtain the next signed proof before the lease expires. The extra time is needed if
	// the lease was close to its deadline when the last proof was issued.
	proveSlack = 10 * time.Minute
)

func (c Config) examiner() (*proofcheck.Examiner, error) {
	if len(c.VendorKeys) == 0 {
		return nil, nil
	}
	verifier, err := proof.NewVerifier(c.VendorKeys, c.RequireBound)
	if err != nil {
		return nil, err
	}
	e := &proofcheck.Examiner{Verifier: verifier, Marks: proofcheck.LoadMarks(c.markFile())}
	switch {
	case c.RefuseForked:
	case c.OnForked != nil:
		e.OnForked = func(err error) { c.OnForked(proofError(err)) }
	default:
		e.OnForked = func(err error) { slog.Warn(err.Error()) }
	}
	return e, nil
}

// markFile returns MarkFile or its default, which is "" if the user has no configuration directory.
func (c Config) markFile() string {
	if dir, err := os.UserConfigDir(); err == nil && c.MarkFile == "" {
		return filepath.Join(dir, "seatkeeper", "clusters.json")
	}
	return c.MarkFile
}

// proofError converts an error from package proof to an *Error.
func proofError(err error) *Error {
	if r, ok := errors.AsType[*lease.Refusal](err); ok {
		return &Error{Reason: r.Reason, Message: r.Message, Final: r.Final}
	}
	return &Error{Reason: NotGenuine, Message: err.Error(), Final: true}
}

func proofOf(p *pb.Proof) proof.Proof {
	return proof.Proof{Statement: p.GetStatement(), Licences: p.GetLicenses()}
}

// proven holds the result of the last successful verification of a lease's proof.
type proven struct {
	seat proof.Seat
	// due is when the next proof is requested. The until field is the latest deadline that the lease can get without a
	// new proof.
	due, until Instant
	// reported is the license that the cluster named in the response with the proof, or nil until that response is applied.
	reported *reportedLicense
	changed  bool
}

type reportedLicense struct {
	License
	end, version string
	seats        []int32
}

func (r *reportedLicense) matches(l *pb.Lease) bool {
	return r.License == licenseOfLease(l) && r.end == l.LicenseEnd && r.version == l.Version && slices.Equal(r.seats, l.Seats)
}

// noteLicense requests a new proof if the cluster names another license than it did with the last one, or if the lease has
// moved to other seats. The details that a verified lease shows are only ever taken from a proof.
func (p *proven) noteLicense(sent Instant, l *pb.Lease) {
	switch {
	case p.reported == nil:
		p.reported = &reportedLicense{licenseOfLease(l), l.LicenseEnd, l.Version, slices.Clone(l.Seats)}
	case !p.reported.matches(l):
		p.due = min(p.due, sent)
		p.changed = true
	}
}

// licenseChanged reports whether the last response named a license that has not been verified yet.
func (s *Session) licenseChanged() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, h := range s.held {
		if h.proven != nil && h.proven.changed {
			return true
		}
	}
	return false
}

// prove records that a signed statement has confirmed the lease's seat. sent is when its request was sent.
func (h *leaseRecord) prove(sent Instant, st *proof.Statement, seat proof.Seat) {
	due := sent.Add(proveEvery)
	if end := seat.EndsAt(); end != 0 {
		due = sent.Add(min(proveEvery, max(end.Time().Sub(st.Date.Time()), time.Second)))
	}
	h.proven = &proven{seat: seat, due: due, until: due.Add(proveSlack + proofcheck.Life(st, seat.ID))}
	h.feature = seat.Feature
	h.version = seat.Version
	h.license = licenseOfSeat(seat)
	h.count = len(seat.Seats)
	h.seats = seat.Seats
}

// evidence is the result of requesting and verifying a signed proof. The zero value means that no proof was requested.
type evidence struct {
	asked     bool
	statement *proof.Statement
	seats     []proof.Seat // the verified seats of a checkout, in the order of its leases
	err       error
}

// examine verifies the proof in a response. Checking signatures is slow, so the caller must not hold mu.
func (c *Client) examine(challenge proofcheck.Challenge, p *pb.Proof) (ev evidence) {
	if challenge.Nonce != "" {
		ev.asked = true
		ev.statement, ev.err = c.examiner.Answer(challenge, proofOf(p))
	}
	return ev
}

// proofDue reports whether the next heartbeat must request a proof. The caller must hold mu.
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

// paceByProofs moves the next heartbeat earlier if a new proof is due, or if the vendor's maximum lease time requires
// an earlier renewal. The session calls it after each response, and passes the time when the request was sent. The
// caller must hold mu.
func (s *Session) paceByProofs(sent Instant) {
	for _, h := range s.held {
		if h.proven == nil {
			continue
		}
		if every := max(h.proven.seat.MaxLeaseTime/lease.HeartbeatFraction, minHeartbeat); h.proven.seat.MaxLeaseTime > 0 {
			s.heartbeat = min(s.heartbeat, every)
			s.nextBeat = min(s.nextBeat, sent.Add(every))
		}
		s.nextBeat = min(s.nextBeat, h.proven.due)
	}
}

// passesProof reports whether a heartbeat response may extend a lease. If the lease is not genuine,
// passesProof marks it as lost and queues it for check-in. The caller must hold mu.
func (s *Session) passesProof(h *leaseRecord, l *pb.Lease, sent Instant, ev evidence) bool {
	var seat proof.Seat
	err := ev.err
	switch {
	case s.c.examiner == nil, h.proven != nil && !ev.asked:
		return true
	case err != nil:
	case !ev.asked:
		err = ErrNotGenuine
	case h.proven != nil:
		seat, err = s.c.examiner.Recheck(ev.statement, h.proven.seat, time.Now())
	default: // a lease taken over from the previous run
		seat, err = s.c.examiner.Check(ev.statement, proof.Want{Ref: h.ref, Item: Item{Feature: l.Feature, Count: int(l.Count)}, Session: s.id.String()}, time.Now())
	}
	if err != nil {
		s.drop(h.ref, proofError(err).Reason)
		s.returning[h.ref.ID] = h.ref
		s.needsCleanup = true
		return false
	}
	h.prove(sent, ev.statement, seat)
	return true
}

// reject checks in the leases of a checkout whose proof failed verification. The seat may have come from another
// vendor's cluster that has a feature with the same name. If the session holds no other leases, the checkout therefore
// tries the remaining clusters.
func (s *Session) reject(ctx context.Context, gen uint64, w *pendingCheckout, resp *pb.CheckoutResponse, why error) *Error {
	s.mu.Lock()
	for _, l := range resp.Leases {
		if ref := refOf(l); s.held[ref.ID] == nil && gen == s.gen {
			s.returning[ref.ID] = ref
		}
	}
	back := s.pendingCheckIns()
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	_ = s.checkInAll(ctx, back) // failed check-ins are retried after the next heartbeat
	e := proofError(why)
	if e.Reason == NotGenuine {
		e.Message = s.c.cfg.nameCluster(e)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.beatNow()
	// The cluster may have granted a seat left over from an earlier license, so retry once to get a valid
	// one.
	w.again = e.Reason == lease.NoSeats && w.rejected == nil
	w.rejected = e
	mayPassCluster := s.c.mayMeetSeveral() && s.cluster != "" && !slices.Contains(w.passed, s.cluster) && len(w.passed) < maxAddresses
	sameSession := gen == s.gen && s.over == nil
	otherwiseUnused := len(s.held)+len(s.returning) == 0 && s.waiting == 1
	if e.Reason == NotGenuine && mayPassCluster && sameSession && otherwiseUnused {
		w.passed = append(w.passed, s.cluster)
		w.again = true
		s.mint()
	}
	return e
}

// Prove requests a signed proof of the session's leases on behalf of another program. The other program supplies the
// nonce and verifies the proof. The agent calls Prove for the programs that it serves. The proof includes all license
// files that it refers to. The proof is empty if the session holds no leases on the cluster, or if the cluster's
// version does not support proofs.
func (s *Session) Prove(ctx context.Context, nonce string) (proof.Proof, error) {
	s.mu.Lock()
	over := s.over
	held := len(s.held)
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
