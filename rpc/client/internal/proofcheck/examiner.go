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

// Examiner examines the proofs that one client gets. It is safe for concurrent use.
type Examiner struct {
	*proof.Verifier
	Marks *Marks
	// OnForked, if set, hears of the first fork, and the answers of a forked cluster count.
	OnForked func(error)

	reported sync.Once
}

// Challenge is what a request carries to get a proof. The zero Challenge asks for none.
type Challenge struct {
	Nonce string
	Known []string

	before map[string]mark
}

// Challenge makes one for a request that is about to be sent. A nil Examiner asks for no proof.
func (e *Examiner) Challenge() Challenge {
	if e == nil {
		return Challenge{}
	}
	return Challenge{Nonce: proof.NewNonce(), Known: e.Known(), before: e.Marks.now()}
}

// Answer opens the proof that answers c. No seat in it is genuine before Check says so. The error
// is a *lease.Refusal.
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

// Granted checks that each lease is a genuine seat for another of the items. Of a lease it takes
// only the name: all else is unsigned.
func (e *Examiner) Granted(s *proof.Statement, session string, items []lease.Item, leases []*pb.Lease) ([]proof.Seat, error) {
	open, seats := slices.Clone(items), make([]proof.Seat, len(leases))
	for n, l := range leases {
		i := slices.IndexFunc(open, func(it lease.Item) bool { return it.Feature == l.Feature })
		if i < 0 {
			return nil, &lease.Refusal{Reason: lease.NotGenuine, Final: true, Message: fmt.Sprintf("the licence server grants %.40q, which was not asked for", l.Feature)}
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

// Life is how long a statement says that a lease lives without a heartbeat.
func Life(s *proof.Statement, id lease.ID) time.Duration {
	for i := range s.Leases {
		if s.Leases[i].ID == id {
			return s.Leases[i].End.Time().Sub(s.Date.Time())
		}
	}
	return 0
}
