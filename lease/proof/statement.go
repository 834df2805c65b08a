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
	// MinNonce and MaxNonce bound a nonce in bytes: a short one would come again.
	MinNonce, MaxNonce = 16, 128
	// MaxKnown bounds the licences that a request names as known. Others are sent again.
	MaxKnown = 256
	// HashLen is the length of what Hash returns.
	HashLen = 43
	// MaxStatement bounds a statement in bytes. A usual one has 700, one of a million seats 10 MB.
	MaxStatement = 64 << 20
)

// Proof is what an answer carries.
type Proof struct {
	// Statement is a signed Statement.
	Statement string `json:"statement"`
	// Licences are the signed files that it names, without those that the request knew.
	Licences []string `json:"licenses,omitempty"`
}

// Statement is what a cluster says of the leases in one answer.
type Statement struct {
	// Nonce is that of the request or, for a borrowed seat, the Hash of its token.
	Nonce string `json:"nonce"`
	// Borrowed says that the cluster made the nonce from a token of its own. Without it a client could
	// have any token proved, by sending its hash as the nonce of a checkout.
	Borrowed bool `json:"borrowed,omitempty"`
	// Key is the name of the key that signed (license.KeyName), Cluster the cluster's id.
	Key      string   `json:"key"`
	Cluster  string   `json:"cluster"`
	Position Position `json:"position,omitzero"`
	// Date is that of the cluster's calendar.
	Date    lease.Calendar `json:"date_ms"`
	Tenant  string         `json:"tenant"`
	Session string         `json:"session"`
	User    string         `json:"user,omitempty"`
	Host    string         `json:"host,omitempty"`
	Leases  []Lease        `json:"leases"`
}

// Lease is one lease in a statement.
type Lease struct {
	ID     lease.ID    `json:"id,string"`
	Token  lease.Token `json:"fencing_token,string"`
	Vendor string      `json:"vendor"`
	Seats  []int       `json:"seats"`
	// End is when it is reclaimed unless it is renewed.
	End lease.Calendar `json:"end_ms"`
	// Pools are the pool of its seats and then the one that pays for them, if any. There is none if the
	// lease ended before the statement was made.
	Pools []Pool `json:"pools"`
}

// Pool is a lease.Backing in a statement.
type Pool struct {
	Feature string `json:"feature"`
	Version string `json:"version"`
	Highest int    `json:"highest"`
	// InUse is given only if the seat is left over from a time when the pool had more.
	InUse int    `json:"in_use,omitempty"`
	Lines []Line `json:"lines"`
	// Borrowed is lease.Backing.Borrowed. Servers of earlier releases omit it.
	Borrowed []BorrowedSeats `json:"borrowed,omitempty"`
}

// BorrowedSeats says that at most so many seats of a pool are borrowed from a date on.
type BorrowedSeats struct {
	At    lease.Calendar `json:"at_ms"`
	Seats int            `json:"seats"`
}

// Line names an entitlement by the Hash of its signed file and its serial.
type Line struct {
	Licence string `json:"license"`
	Serial  string `json:"serial"`
}

var (
	encoding = base64.RawURLEncoding.Strict()
	// header begins every statement. It is compared, not parsed, so no sender chooses an algorithm.
	header = encoding.EncodeToString([]byte(`{"alg":"EdDSA","typ":"seat-proof+jwt"}`)) + "."
)

// NewNonce makes the nonce for one request, which may be repeated with it.
func NewNonce() string { return rand.Text() }

// Hash names a licence file or a token: SHA-256 in base64url.
func Hash[T string | []byte](text T) string {
	sum := sha256.Sum256([]byte(text))
	return encoding.EncodeToString(sum[:])
}

// Holds checks that a seat which was found genuine is still held, at the cluster that it was licensed
// for. Licences are not judged again: one that ends or is replaced takes no seat from a running program.
func (s *Statement) Holds(seat Seat) error {
	if seat.BoundTo != "" && seat.BoundTo != s.Key {
		return notGenuine("licence %s is for another cluster than the one that answers now", seat.Licence)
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
	return nil, notGenuine("the licence server's proof is not about lease %d", ref.ID)
}

func notGenuine(format string, args ...any) error {
	return &lease.Refusal{Reason: lease.NotGenuine, Message: fmt.Sprintf(format, args...) + "; ask the administrator of the licence server", Final: true}
}

// noSeat is for what an honest cluster grants and cannot prove.
func noSeat(format string, args ...any) error {
	return &lease.Refusal{Reason: lease.NoSeats, Message: fmt.Sprintf(format, args...) + "; try again later"}
}
