package proofcheck

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/proof"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Examiner verifies the proofs that one client receives. It is safe for concurrent use.
type Examiner struct {
	*proof.Verifier
	Marks *Marks
	// OnForked is called the first time that a cluster turns out to be copied or rolled back. If OnForked is set,
	// proofs from that cluster are still accepted. If OnForked is nil, they are rejected.
	OnForked func(error)

	reported sync.Once
}

// Challenge holds the request fields that ask for a proof. The zero value asks for no proof.
type Challenge struct {
	Nonce string
	Known []string

	before map[string]mark
}

// Challenge returns a new nonce and the other request fields that ask the cluster to prove its license.
// On a nil Examiner it
// returns the zero value.
func (e *Examiner) Challenge() Challenge {
	if e == nil {
		return Challenge{}
	}
	return Challenge{Nonce: proof.NewNonce(), Known: e.Known(), before: e.Marks.now()}
}

// Answer verifies that a proof is correctly signed and has the nonce of the challenge. It returns the signed statement.
// The caller must still verify each seat in the statement with Check. The error is a *lease.Refusal.
func (e *Examiner) Answer(c Challenge, p proof.Proof) (*proof.Statement, error) {
	s, err := e.Open(p, c.Nonce)
	if err != nil {
		return nil, err
	}
	if err := e.Marks.advance(s.Key, c.before[s.Key].Mark, s.Position); err != nil {
		if e.OnForked == nil {
			return nil, err
		}
		e.reported.Do(func() { e.OnForked(err) })
	}
	return s, nil
}

// Granted checks that each lease is genuine and matches one of the requested items. No two leases may match the same
// item. The fields of a lease are not signed, so Granted uses them only to find the seat in the signed statement.
func (e *Examiner) Granted(s *proof.Statement, session string, items []lease.Item, leases []*pb.Lease) ([]proof.Seat, error) {
	open := slices.Clone(items)
	seats := make([]proof.Seat, len(leases))
	for n, l := range leases {
		i := slices.IndexFunc(open, func(it lease.Item) bool { return it.Feature == l.Feature })
		if i < 0 {
			return nil, &lease.Refusal{
				Reason:  lease.NotGenuine,
				Final:   true,
				Message: fmt.Sprintf("the license server granted %.40q, which was not requested", l.Feature),
			}
		}
		want := proof.Want{Ref: lease.Ref{ID: lease.ID(l.Id), Token: lease.Token(l.FencingToken)}, Item: open[i], Session: session}
		var err error
		if seats[n], err = e.Check(s, want, time.Now()); err != nil {
			return nil, err
		}
		open = slices.Delete(open, i, i+1)
	}
	return seats, nil
}

// Life returns how long the lease remains valid without a heartbeat, according to the cluster's signed statement.
func Life(s *proof.Statement, id lease.ID) time.Duration {
	for i := range s.Leases {
		if s.Leases[i].ID == id {
			return s.Leases[i].End.Time().Sub(s.Date.Time())
		}
	}
	return 0
}
