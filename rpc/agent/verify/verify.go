package verify

import (
	"cmp"
	"encoding/json"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/offline"
	"github.com/seatkeeper/seatkeeper/lease/proof"
)

// answer holds the fields of the agent's response that verification needs.
type answer struct {
	Leases []shownLease `json:"leases"`
	Proof  proof.Proof  `json:"proof"`
}

type shownLease struct {
	ID      lease.ID    `json:"id,string"`
	Fencing lease.Token `json:"fencing_token,string"`
	Feature string      `json:"feature"`
	// Token and Proof are set only for a borrowed seat.
	Token string      `json:"token"`
	Proof proof.Proof `json:"proof"`
}

// Program holds the values that a program expects in the agent's responses. Never take these values from the agent
// itself.
type Program struct {
	// Verifier holds the vendor's public keys.
	Verifier *proof.Verifier
	// Holder is the program's user and host, spelled as the agent reports them. Seats that were granted to
	// anyone else are rejected.
	Holder offline.Holder
	// Item is the feature, version, count and variant that the program requested.
	Item lease.Item
}

// Checkout verifies the response body of a checkout that was sent with nonce, and returns the genuine seat.
func (p Program) Checkout(body []byte, nonce string, now time.Time) (proof.Seat, error) {
	a, l, err := p.find(body)
	if err != nil {
		return proof.Seat{}, err
	}
	if l.Token != "" {
		return p.borrowed(l, now)
	}
	s, err := p.Verifier.Open(a.Proof, nonce)
	if err != nil {
		return proof.Seat{}, err
	}
	return p.Verifier.Check(s, proof.Want{Ref: lease.Ref{ID: l.ID, Token: l.Fencing}, Item: p.Item, User: p.Holder.User, Host: p.Holder.Host}, now)
}

// Renewal verifies the response body of a renewal that was sent with nonce. It returns nil if the program
// still holds the seat.
func (p Program) Renewal(seat proof.Seat, body []byte, nonce string, now time.Time) error {
	_, err := p.Recheck(seat, body, nonce, now)
	return err
}

// Recheck is like Renewal, but also returns the seat with the details of its current license, such as a later expiry date.
// Pass that seat to the next call.
func (p Program) Recheck(seat proof.Seat, body []byte, nonce string, now time.Time) (proof.Seat, error) {
	a, l, err := p.find(body)
	if err != nil {
		return proof.Seat{}, err
	}
	if l.Token != "" {
		return p.borrowed(l, now)
	}
	s, err := p.Verifier.Open(a.Proof, nonce)
	if err != nil {
		return proof.Seat{}, err
	}
	return p.Verifier.Recheck(s, seat, now)
}

func (p Program) find(body []byte) (a answer, l shownLease, err error) {
	if json.Unmarshal(body, &a) == nil {
		for _, l := range a.Leases {
			if l.Feature == p.Item.Feature {
				return a, l, nil
			}
		}
	}
	return a, l, notGenuine("the agent's response contains no lease for " + p.Item.Feature)
}

func (p Program) borrowed(l shownLease, now time.Time) (proof.Seat, error) {
	c, seat, err := p.Verifier.Borrowed(l.Token, l.Proof)
	if err != nil {
		return proof.Seat{}, err
	}
	coversItem := c.Feature == p.Item.Feature && lease.CompareVersions(c.Version, p.Item.Version) >= 0 && c.Count >= p.Item.Count
	if !coversItem || !p.Item.Accept.Matches(seat.Vendor, seat.Variant) {
		return proof.Seat{}, notGenuine("the borrowed seat does not match the request for " + p.Item.Feature)
	}
	if err := cmp.Or(c.At(now), c.For(p.Holder)); err != nil {
		return proof.Seat{}, notGenuine(err.Error())
	}
	return seat, nil
}

func notGenuine(message string) error {
	return &lease.Refusal{Reason: lease.NotGenuine, Message: message, Final: true}
}
