package client

import (
	"encoding/json"
	"errors"
	"io/fs"

	"github.com/seatkeeper/seatkeeper/lease/offline"
	"github.com/seatkeeper/seatkeeper/lease/proof"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/disk"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/proofcheck"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// proofSuffix is the suffix of the file that holds a seat's proof.
	proofSuffix = ".proof"
	// maxProofFile limits the size of a proof file. The limit is large enough for a proof that contains sixty license
	// files of the maximum size.
	maxProofFile = 16 << 20
)

// savedProof stores a proof together with its borrow token, so that both are replaced atomically.
type savedProof struct {
	Token string      `json:"token"`
	Proof proof.Proof `json:"proof"`
}

// Proof returns the seat's borrow token and its proof, which you can pass to [proof.Verifier.Borrowed]. Both
// are empty if the seat was borrowed without a proof. Keep the token secret, because anyone who has it can
// return the seat.
func (s *BorrowedSeat) Proof() (token string, p proof.Proof) {
	saved, _ := s.readProof()
	return saved.Token, saved.Proof
}

func (s *BorrowedSeat) readProof() (savedProof, error) {
	var saved savedProof
	data, err := disk.Read(s.path+proofSuffix, maxProofFile)
	if err != nil || json.Unmarshal(data, &saved) != nil {
		return savedProof{}, err
	}
	return saved, nil
}

func (s *BorrowedSeat) saveProof(token string, p proof.Proof) error {
	if p.Statement == "" {
		return nil // keep the previous proof, which remains valid until its token expires
	}
	data, err := json.Marshal(savedProof{token, p})
	if err != nil {
		return err
	}
	return disk.WriteLine(s.path+proofSuffix, data)
}

// readToken verifies the borrow token and updates Claims. If the program has the vendor's keys, readToken verifies the
// token with them. Otherwise it uses the public keys in the seat's directory.
func (s *BorrowedSeat) readToken() (offline.Claims, error) {
	seatFiles.Lock() // a concurrent renewal would replace both the token and the proof
	defer seatFiles.Unlock()
	s.mu.Lock()
	token := s.saved.Token
	keys := s.keys
	was := s.Claims
	inUse := s.countdown.running()
	s.mu.Unlock()
	var c offline.Claims
	var seat proof.Seat
	var err error
	if s.examiner == nil {
		c, err = offline.Read(token, keys)
	} else if saved, unread := s.readProof(); saved.Token == "" && inUse {
		return was, nil
	} else if unread != nil && !errors.Is(unread, fs.ErrNotExist) {
		err = &offline.Error{Code: offline.Unreadable, Message: "cannot read the proof of the borrowed seat: " + unread.Error()}
	} else if c, seat, err = s.examiner.Borrowed(saved.Token, saved.Proof); err != nil {
		err = proofError(err)
	} else if c.Ref() != was.Ref() || !covers(c, Item{Feature: was.Feature, Version: was.Version, Count: was.Count}) {
		err = proofError(errors.New("the proof of the borrowed seat of " + was.Feature + " belongs to a different seat: borrow the seat again"))
	}
	if err != nil {
		return c, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.renewed(c)
	s.signed = licenseOfSeat(seat)
	return c, nil
}

// borrowResponse is the response to a borrow request or to its renewal.
type borrowResponse interface {
	GetToken() string
	GetJwks() string
	GetLease() *pb.Lease
	GetProof() *pb.Proof
}

// verifyBorrowResponse checks that a newly received borrow token is genuine and matches the requested item. Without
// Config.VendorKeys, it accepts any token.
func (c *Client) verifyBorrowResponse(challenge proofcheck.Challenge, r borrowResponse, want Item) error {
	if c.examiner == nil {
		return nil
	}
	claims, _, err := c.examiner.Borrowed(r.GetToken(), proofOf(r.GetProof()))
	if err == nil && !covers(claims, want) {
		err = errors.New("the license server sent a borrow token that does not match the request for " + want.Feature)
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
