package client

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/offline"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/disk"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/statefile"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// BorrowConfig says what is borrowed and where it is kept.
type BorrowConfig struct {
	Item Item
	// For is how long the seat is wanted; licence and policy say how long it may be.
	For time.Duration
	// Principal is whom the seat is for; user and host default to this process's. With an
	// InstanceID the token is bound to that alone.
	Principal  lease.Principal
	InstanceID string
	// Folder keeps the seat; empty means BorrowFolder.
	Folder string
	// Held, if set, is the session whose seat is borrowed as it is: at no moment is it free.
	// A session that holds none of the item takes one.
	Held *HeldSession
}

// HeldSession is a session that holds a seat, and what shows the right to act for it.
type HeldSession struct {
	ID, Secret  string
	Incarnation uint64
}

// Borrow makes of a held seat one that may be used offline for the term, without a moment
// in which it is free. From then on this lease is over here (its reason is "borrowed"), and
// the seat is what the answer says: the session neither keeps nor returns it. After an error
// the lease is as it was, unless the proof failed; if the outcome is unknown, ask again. An empty folder means
// BorrowFolder.
func (l *Lease) Borrow(ctx context.Context, term time.Duration, folder string) (*BorrowedSeat, error) {
	s := l.s
	s.mu.Lock()
	if l.closed || s.over != nil || l.state(s.c.now()) == Lost {
		s.mu.Unlock()
		return nil, &Error{Reason: lease.Fenced, Message: "the lease is over; there is nothing to borrow", Final: true}
	}
	if h := l.h; h.borrowed != nil {
		s.mu.Unlock()
		return s.borrowLonger(ctx, h, term)
	}
	cfg := BorrowConfig{For: term, Folder: folder, Principal: s.cfg.Principal, InstanceID: s.cfg.InstanceID,
		Item: Item{Feature: l.h.feature, Version: l.h.version, Count: l.h.count},
		Held: &HeldSession{ID: s.id.String(), Secret: s.secret, Incarnation: s.incarnation}}
	s.mu.Unlock()
	ref := l.Ref()
	seat, err := s.c.Borrow(ctx, cfg)
	if reason := ReasonOf(err); reason == NotGenuine || reason == Forked || reason == lease.NoSeats { // it was lent, and given back
		s.mu.Lock()
		s.drop(ref, reason)
		s.mu.Unlock()
	}
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// As after a numbered request: a heartbeat that is under way may be of before, and must
	// not give the seat back because nobody holds it here.
	s.numbered += 2
	if h := s.held[seat.Claims.LeaseID]; h != nil {
		h.end(lease.Borrowed.String())
		delete(s.held, seat.Claims.LeaseID)
	}
	return seat, nil
}

// Borrowing is the generated client with this client's retries and redirects.
func (c *Client) Borrowing() pb.BorrowingClient { return pb.NewBorrowingClient(c) }

// Here is who this process is, as tokens are bound to it.
func Here(instance string) offline.Holder {
	p := fillPrincipal(lease.Principal{})
	return offline.Holder{User: p.User, Host: p.Host, InstanceID: instance}
}

// Borrow takes a seat that may be used offline, and keeps its token and the public keys.
// If an earlier call for the same seat ended without an answer, that one is finished: no
// second seat is taken. (Where the term, count or version was another, what came of it is
// returned.) This program uses the seat, as after FindBorrowed. Errors: *Error, or a folder that
// cannot be written.
func (c *Client) Borrow(ctx context.Context, cfg BorrowConfig) (*BorrowedSeat, error) {
	cfg.Principal = fillPrincipal(cfg.Principal)
	if cfg.Folder == "" {
		var err error
		if cfg.Folder, err = BorrowFolder(); err != nil {
			return nil, err
		}
	}
	cfg.Item.Count = max(1, cfg.Item.Count)
	s, err := cfg.recordRequest(ctx, c)
	if err != nil {
		return nil, err
	}
	if _, err := c.ask(ctx, s); err != nil {
		s.Release()
		if s.token() == "" {
			return nil, err
		}
		return s, err
	}
	// Where this clock is wrong, or the token is for a machine of another name, it is not
	// valid here; it is borrowed all the same.
	_ = s.Verify(offline.Holder{User: cfg.Principal.User, Host: cfg.Principal.Host, InstanceID: cfg.InstanceID})
	return s, nil
}

// recordRequest finds the request of the same seat that was never answered, or makes one and puts
// it on the disk. Its seats are in use from then on, so that nobody else finishes it.
func (cfg *BorrowConfig) recordRequest(ctx context.Context, c *Client) (*BorrowedSeat, error) {
	p := cfg.Principal
	want := asked{Feature: cfg.Item.Feature, Version: cfg.Item.Version, Count: cfg.Item.Count, Term: cfg.For, Instance: cfg.InstanceID,
		Holder: offline.Holder{User: p.User, Host: p.Host}, Tenant: c.cfg.Tenant, Display: p.Display, VendorDefined: p.VendorDefined, Project: p.Project}
	open, err := UnansweredBorrows(cfg.Folder)
	if err != nil {
		return nil, err
	}
	for _, s := range open {
		like := want
		like.Version, like.Count, like.Term = s.saved.Asked.Version, s.saved.Asked.Count, s.saved.Asked.Term
		if s.saved.Asked != like || s.saved.Held != (cfg.Held != nil) || cfg.Held != nil && s.saved.SessionID != cfg.Held.ID || s.takeOver() != nil {
			continue
		}
		if cfg.Held != nil { // not numbered: to borrow again what is borrowed changes nothing
			s.saved.Asked, s.saved.Incarnation = want, cfg.Held.Incarnation
		}
		if s.saved.Asked == want {
			return s, nil
		}
		lent, err := c.FinishBorrow(ctx, s)
		if lent {
			err = c.ReturnBorrowed(ctx, s)
		}
		if err != nil {
			s.Release()
			return nil, err
		}
	}
	var id lease.SessionID
	var secret [statefile.SecretLen]byte
	_, _ = rand.Read(id[:]) // crypto/rand does not fail
	_, _ = rand.Read(secret[:])
	s := newSeat(filepath.Join(cfg.Folder, id.String()+seatSuffix), offline.Keys{})
	s.Claims.Count = want.Count
	s.saved = savedSeat{SessionID: id.String(), Secret: hex.EncodeToString(secret[:]), Asked: want}
	if cfg.Held != nil {
		s.saved.SessionID, s.saved.Secret, s.saved.Held, s.saved.Incarnation = cfg.Held.ID, cfg.Held.Secret, true, cfg.Held.Incarnation
	}
	if err = os.MkdirAll(cfg.Folder, 0o700); err == nil {
		err = s.use(want.Count)
	}
	if err == nil {
		err = s.saved.save(s.path)
	}
	if err != nil {
		_ = s.forget()
		return nil, fmt.Errorf("the seat could not be kept, so it was not borrowed: %w", err)
	}
	return s, nil
}

// FinishBorrow asks again for what UnansweredBorrows gave, so that it can be used or returned. It
// is false if the cluster lends nothing for it.
func (c *Client) FinishBorrow(ctx context.Context, s *BorrowedSeat) (lent bool, err error) {
	if err := s.takeOver(); err != nil {
		return false, err
	}
	no, err := c.ask(ctx, s)
	if err != nil {
		s.Release()
	}
	if no {
		return false, nil
	}
	return err == nil, err
}

// takeOver makes the request of a seat this program's, unless whoever asked still waits for the
// answer, or has it by now.
func (s *BorrowedSeat) takeOver() error {
	if err := s.use(s.Claims.Count); err != nil {
		return err
	}
	var now savedSeat
	if data, err := disk.Read(s.path, maxSeatFile); err != nil || json.Unmarshal(data, &now) != nil || now.Token != "" {
		s.Release()
		return &offline.Error{Code: offline.InUse, Message: "the answer for the seat of " + s.Claims.Feature + " has come just now: try again"}
	}
	return nil
}

// ask sends the request of a seat, and keeps what the answer brings: however often it is sent, it
// takes the seat once. no says that the cluster lends none, and the request is forgotten.
func (c *Client) ask(ctx context.Context, s *BorrowedSeat) (no bool, err error) {
	s.mu.Lock()
	s.clock, s.examiner = c.now, c.examiner
	saved := s.saved
	s.mu.Unlock()
	q, seq := saved.Asked, uint64(1)
	if saved.Held {
		seq = 0
	}
	sent, challenge := s.wall(), c.examiner.Challenge()
	r, err := c.Borrowing().Borrow(ctx, &pb.BorrowRequest{
		Feature: q.Feature, Version: q.Version, Count: int32(min(q.Count, math.MaxInt32)), TermMs: millisOf(q.Term),
		User: q.Holder.User, Host: q.Holder.Host, Display: q.Display, VendorDefined: q.VendorDefined, Project: q.Project, InstanceId: q.Instance,
		SessionId: saved.SessionID, SessionSecret: saved.Secret, Seq: seq, Incarnation: saved.Incarnation, Tenant: q.Tenant, Prove: true,
	})
	if err != nil {
		if reason := ReasonOf(err); !endsDoubt(reason) || reason == UnknownOutcome || reason == Closed {
			return false, err
		}
		_ = s.forget()
		return true, err
	}
	if err := c.examineLoan(challenge, r, Item{Feature: q.Feature, Version: q.Version, Count: q.Count}); err != nil {
		if _, e := c.Borrowing().ReturnBorrow(ctx, &pb.ReturnBorrowRequest{Token: r.GetToken()}); e != nil {
			return false, err // it stays as unanswered, so that it can be returned later
		}
		_ = s.forget()
		return true, err
	}
	return false, s.keepToken(r, sent)
}

// keepToken keeps what an answer brought: keys and proof first, so that a token is never without.
func (s *BorrowedSeat) keepToken(r loan, sent time.Time) error {
	token, jwks, l := r.GetToken(), r.GetJwks(), r.GetLease()
	keys, err := offline.ParseKeys([]byte(jwks))
	var c offline.Claims
	if err == nil {
		c, err = offline.Read(token, keys)
	}
	if err != nil {
		return fmt.Errorf("the cluster answered with a token that cannot be verified: %w", err)
	}
	if err := disk.WriteLine(filepath.Join(filepath.Dir(s.path), keysFile), []byte(jwks)); err != nil {
		return fmt.Errorf("keys of borrowed seats: %w", err)
	}
	if err := s.keepProof(token, proofOf(r.GetProof())); err != nil {
		return fmt.Errorf("proof of the borrowed seat: %w", err)
	}
	err = s.save(func() {
		s.renewed(c)
		s.saved.Licence = licenceOfLease(l).endingAt(l.GetLicenseEnd())
		s.keys, s.saved.Token, s.saved.Revoked = keys, token, false
		s.saved.NotAfter = sent.Add(time.Duration(l.GetRemainingMs()) * time.Millisecond)
		if l.GetRemainingMs() == math.MaxUint32 { // more than the answer can say
			s.saved.NotAfter = c.Until()
		}
		s.saved.Seen = later(s.saved.Seen, sent)
		if s.until != 0 {
			s.countFrom(s.wall()) // it was verified: the same seat lasts longer
		}
	})
	if err != nil {
		return fmt.Errorf("file of the borrowed seat: %w", err)
	}
	return nil
}

func later(x, y time.Time) time.Time {
	if x.After(y) {
		return x
	}
	return y
}

func millisOf(d time.Duration) uint64 { return uint64(max(0, d).Milliseconds()) }

// RenewBorrowed moves the end of a borrowed seat to now + term, if that is later; a term
// of 0 is the one it was borrowed for.
func (c *Client) RenewBorrowed(ctx context.Context, s *BorrowedSeat, term time.Duration) error {
	sent, challenge := s.wall(), c.examiner.Challenge()
	r, err := c.Borrowing().RenewBorrow(ctx, &pb.RenewBorrowRequest{Token: s.token(), TermMs: millisOf(term), Prove: true})
	if err != nil {
		return err
	}
	if err := c.examineLoan(challenge, r, Item{Feature: s.Feature(), Count: s.Count()}); err != nil {
		return err // the old token is good to its end
	}
	return s.keepToken(r, sent)
}

func (s *BorrowedSeat) token() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.saved.Token
}

func (s *BorrowedSeat) term() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.Claims.Term()
}

// CheckBorrowed asks the cluster whether a borrowed seat may still be used. If it was revoked, or
// has ended there, all programs on this machine learn it from the seat's file, and the error is an
// *offline.Error with the code Revoked. Other errors say nothing of the seat.
func (c *Client) CheckBorrowed(ctx context.Context, s *BorrowedSeat) error {
	answer, err := c.Verify(ctx, s.ref())
	if err != nil || answer.GetValid() {
		return err
	}
	// Another cluster does not know the lease either; it cannot read the token.
	err = c.RenewBorrowed(ctx, s, 0)
	if reason := ReasonOf(err); reason != lease.BorrowOff && reason != lease.Fenced {
		return err
	}
	if _, gone := os.Stat(s.path); gone != nil { // another program has returned it
		s.mu.Lock()
		defer s.mu.Unlock()
		s.until = 0
		return err
	}
	if err := s.save(func() { s.saved.Revoked, s.until = true, 0 }); err != nil {
		return fmt.Errorf("file of the borrowed seat: %w", err)
	}
	return s.verify(offline.Holder{}, s.wall())
}

func (s *BorrowedSeat) ref() lease.Ref {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.Claims.Ref()
}

// KeepBorrowed renews a borrowed seat when half of its term is over, and looks ten times a term
// whether it was revoked, whenever the cluster can be reached: until ctx ends or the cluster says no.
func (c *Client) KeepBorrowed(ctx context.Context, s *BorrowedSeat) error {
	for {
		err := c.CheckBorrowed(ctx, s)
		if err == nil && s.RenewDue() {
			err = c.RenewBorrowed(ctx, s, 0)
		}
		if e, _ := err.(*Error); e != nil && e.Final || offline.CodeOf(err) != "" {
			return err
		}
		if sleep(ctx, max(s.term()/10, 100*time.Millisecond)) != nil {
			return nil
		}
	}
}

// ReturnBorrowed gives a borrowed seat back. From its first moment the seat may not be used
// any more; if the cluster certainly did not hear of it, the seat stays as it was.
func (c *Client) ReturnBorrowed(ctx context.Context, s *BorrowedSeat) error {
	var was bool
	var until Instant
	err := s.save(func() {
		was, until = s.saved.Returning, s.until
		s.saved.Returning, s.until = true, 0
	})
	if err != nil {
		return fmt.Errorf("file of the borrowed seat: %w", err)
	}
	_, err = c.Borrowing().ReturnBorrow(ctx, &pb.ReturnBorrowRequest{Token: s.token()})
	switch {
	case err == nil, reasonIs(err, lease.Fenced): // returned, now or before, or its end is over
		return s.forget()
	case reasonIs(err, UnknownOutcome):
		return err
	}
	if e := s.save(func() { s.saved.Returning, s.until = was, until }); e != nil {
		return fmt.Errorf("file of the borrowed seat: %w", e)
	}
	return err
}
