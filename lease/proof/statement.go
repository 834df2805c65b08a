package proof

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Limits of requests and proofs.
const (
	// MinNonce and MaxNonce limit the length of a nonce in bytes. A shorter nonce could repeat.
	MinNonce, MaxNonce = 16, 128
	// MaxKnown limits how many cached licenses a client can list in a request. The server resends any license that is
	// not listed.
	MaxKnown = 256
	// HashLen is the length of the string that Hash returns.
	HashLen = 43
	// MaxStatement limits the size of a signed Statement in bytes. A typical statement has 700 bytes, and a statement
	// for a million seats has 10 MB.
	MaxStatement = 64 << 20
)

// Proof is the signed evidence that accompanies a response.
type Proof struct {
	// Statement is the cluster's description of the leases, encoded as a signed JWS.
	Statement string `json:"statement"`
	// Licences holds the signed license files that the statement refers to. Licenses that the client already has are
	// left out.
	Licences []string `json:"licenses,omitempty"`
}

// Statement is the cluster's signed description of the leases in one response.
type Statement struct {
	// Nonce is the nonce that the client sent. For a borrowed seat, the nonce is the hash of the borrow token.
	Nonce string `json:"nonce"`
	// Borrowed is set if the cluster derived the nonce from a borrow token that it issued. Without this flag, a client
	// could get a proof for a forged borrow token by sending the token's hash as the nonce of a checkout.
	Borrowed bool `json:"borrowed,omitempty"`
	// Key is the name of the signing key (see license.KeyName). Cluster is the cluster's ID.
	Key      string   `json:"key"`
	Cluster  string   `json:"cluster"`
	Position Position `json:"position,omitzero"`
	// Date is the current date on the cluster's calendar.
	Date    lease.Date `json:"date_ms"`
	Tenant  string     `json:"tenant"`
	Session string     `json:"session"`
	User    string     `json:"user,omitempty"`
	Host    string     `json:"host,omitempty"`
	Leases  []Lease    `json:"leases"`
}

// Lease describes one lease in the signed message with which the cluster proves its licenses.
type Lease struct {
	ID     lease.ID    `json:"id,string"`
	Token  lease.Token `json:"fencing_token,string"`
	Vendor string      `json:"vendor"`
	Seats  []int       `json:"seats"`
	// End is when the lease will be reclaimed unless it is renewed.
	End lease.Date `json:"end_ms"`
	// Pools lists the pool of the lease's seats, followed by the license token or suite pool that pays for
	// them, if any. The list is empty if the lease ended before the statement was created.
	Pools []Pool `json:"pools"`
}

// Pool lists the licenses that provide a lease's seats in one pool; see lease.Backing.
type Pool struct {
	Feature string `json:"feature"`
	Version string `json:"version"`
	Highest int    `json:"highest"`
	// InUse is set only if the seat's number is above the pool's current size, because the pool has shrunk.
	InUse int    `json:"in_use,omitempty"`
	Lines []Line `json:"lines"`
	// Borrowed counts the pool's borrowed seats over time; see
	// lease.Backing.Borrowed. Servers of earlier releases omit it.
	Borrowed []BorrowedSeats `json:"borrowed,omitempty"`
	// Renewals lists the pools that continue this one after its licenses have expired, or have been removed or reduced.
	// They have only a feature, a version and lines. Servers of earlier releases omit them.
	Renewals []Pool `json:"renewals,omitempty"`
}

// BorrowedSeats says that at most this many seats of a pool are borrowed from the given date onward.
type BorrowedSeats struct {
	At    lease.Date `json:"at_ms"`
	Seats int        `json:"seats"`
}

// Line identifies an entitlement by its serial number and the hash of its license file.
type Line struct {
	Licence string `json:"license"`
	Serial  string `json:"serial"`
}

var (
	encoding = base64.RawURLEncoding.Strict()
	// Every signed statement starts with this fixed JWS header. The header is compared byte for byte instead of
	// parsed, so a sender cannot choose the algorithm.
	header = encoding.EncodeToString([]byte(`{"alg":"EdDSA","typ":"seat-proof+jwt"}`)) + "."
)

// NewNonce returns a random nonce for one request. Retries of that request may reuse it.
func NewNonce() string { return rand.Text() }

// Hash returns the SHA-256 of a license file or borrow token, encoded as base64url.
func Hash[T string | []byte](text T) string {
	sum := sha256.Sum256([]byte(text))
	return encoding.EncodeToString(sum[:])
}

// Holds checks that the program still holds a seat that it verified earlier. If the license is bound to a cluster, the
// statement must come from that cluster. The licenses are not verified again, so a running program keeps its seat when
// a license expires or is replaced.
func (s *Statement) Holds(seat Seat) error {
	if seat.BoundTo != "" && seat.BoundTo != s.Key {
		return notGenuine("license %s is bound to a different cluster than the one now responding", seat.Licence)
	}
	_, err := s.find(seat.Ref)
	return err
}

func (s *Statement) find(ref lease.Ref) (*Lease, error) {
	for i := range s.Leases {
		l := &s.Leases[i]
		if l.ID != ref.ID || l.Token != ref.Token {
			continue
		}
		if len(l.Pools) == 0 {
			return nil, noSeat("lease %d has just ended", ref.ID)
		}
		return l, nil
	}
	return nil, notGenuine("the license server's proof does not include lease %d", ref.ID)
}

func notGenuine(format string, args ...any) error {
	return &lease.Refusal{Reason: lease.NotGenuine, Message: fmt.Sprintf(format, args...) + "; contact the license server's administrator", Final: true}
}

// noSeat returns a retryable error. It is used when a seat cannot be verified although the cluster may have granted it
// legitimately.
func noSeat(format string, args ...any) error {
	return &lease.Refusal{Reason: lease.NoSeats, Message: fmt.Sprintf(format, args...) + "; try again later"}
}
