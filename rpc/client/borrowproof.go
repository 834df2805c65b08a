package client

import (
	"encoding/json"
	"errors"

	"github.com/seatkeeper/seatkeeper/lease/offline"
	"github.com/seatkeeper/seatkeeper/lease/proof"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/disk"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/proofcheck"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// proofSuffix names the file of a seat's proof. It is not in the seat's own file, which programs
	// with an older SDK rewrite without what they do not know.
	proofSuffix = ".proof"
	// maxProofFile has space for sixty licence files of the largest size.
	maxProofFile = 16 << 20
)

// savedProof has the token that it proves, so that the two are replaced in one step.
type savedProof struct {
	Token string      `json:"token"`
	Proof proof.Proof `json:"proof"`
}

// Proof gives the seat's token and the proof of it, for proof.Verifier.Borrowed. Both are empty if it
// was borrowed without one. The token is enough to return the seat.
func (s *BorrowedSeat) Proof() (token string, p proof.Proof) {
	var saved savedProof
	if data, err := disk.Read(s.path+proofSuffix, maxProofFile); err != nil || json.Unmarshal(data, &saved) != nil {
		return "", proof.Proof{}
	}
	return saved.Token, saved.Proof
}

func (s *BorrowedSeat) keepProof(token string, p proof.Proof) error {
	if p.Statement == "" {
		return nil // the one before is good to its own end
	}
	data, err := json.Marshal(savedProof{token, p})
	if err != nil {
		return err
	}
	return disk.WriteLine(s.path+proofSuffix, data)
}

// readToken takes in what the token says: by the vendor's keys if the program has them, else by
// the keys in the folder.
func (s *BorrowedSeat) readToken() (offline.Claims, error) {
	seatFiles.Lock() // a renewal changes token and proof
	defer seatFiles.Unlock()
	s.mu.Lock()
	token, keys, was := s.saved.Token, s.keys, s.Claims
	s.mu.Unlock()
	var c offline.Claims
	var seat proof.Seat
	var err error
	if s.examiner == nil {
		c, err = offline.Read(token, keys)
	} else if c, seat, err = s.examiner.Borrowed(s.Proof()); err != nil {
		err = proofError(err)
	} else if c.Ref() != was.Ref() || !covers(c, Item{Feature: was.Feature, Version: was.Version, Count: was.Count}) {
		err = proofError(errors.New("the proof of the borrowed seat of " + was.Feature + " is that of another seat: borrow it again"))
	}
	if err != nil {
		return c, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.renewed(c)
	s.signed = licenceOfSeat(seat)
	return c, nil
}

// loan is the answer to a borrowing or its renewal.
type loan interface {
	GetToken() string
	GetJwks() string
	GetLease() *pb.Lease
	GetProof() *pb.Proof
}

// examineLoan says why a token that has just come is not genuine, if the program cares.
func (c *Client) examineLoan(challenge proofcheck.Challenge, r loan, want Item) error {
	if c.examiner == nil {
		return nil
	}
	claims, _, err := c.examiner.Borrowed(r.GetToken(), proofOf(r.GetProof()))
	if err == nil && !covers(claims, want) {
		err = errors.New("the licence server has lent another seat than that of " + want.Feature)
	}
	if err == nil {
		challenge.Nonce = proof.Hash(r.GetToken())
		_, err = c.examiner.Answer(challenge, proofOf(r.GetProof()))
	}
	if err != nil {
		return proofError(err)
	}
	return nil
}
