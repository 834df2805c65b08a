package proof

import (
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/lease/offline"
)

// Verifier checks proofs against the public keys of a program's vendor. It is safe for concurrent use.
// Its methods return errors of type *lease.Refusal. The reason is NoSeats if the lease has just ended,
// or if its seat came from a license that was removed or has expired. Any other failure has the reason
// NotGenuine.
type Verifier struct {
	vendorKeys   []string
	requireBound bool

	// Only vendor-signed licenses are cached, so a malicious server cannot make the cache grow without limit.
	mu       sync.Mutex
	licenses map[string]*signedLicense // by hash
	hashes   []string                  // in the order in which the licenses were cached
}

type signedLicense struct {
	lease.License
	bySerial map[string][]lease.Entitlement
}

// NewVerifier returns a Verifier for public keys created by license.GenerateKey. If requireBound is set, it
// accepts only licenses that are bound to the cluster's key.
func NewVerifier(vendorKeys []string, requireBound bool) (*Verifier, error) {
	if len(vendorKeys) == 0 {
		return nil, errors.New("no vendor key was given: pass the public key from VENDOR.verifier.key")
	}
	for i, key := range vendorKeys {
		if _, err := license.VendorOf(key); err != nil {
			return nil, fmt.Errorf("vendor key %d: %w", i+1, err)
		}
	}
	return &Verifier{vendorKeys: slices.Clone(vendorKeys), requireBound: requireBound, licenses: map[string]*signedLicense{}}, nil
}

// Known lists the hashes of the cached licenses, which the server need not send again.
func (v *Verifier) Known() []string {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Clone(v.hashes[max(0, len(v.hashes)-MaxKnown):])
}

func (v *Verifier) license(hash string) *signedLicense {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.licenses[hash]
}

// learn caches a license if the vendor signed it. Other licenses are ignored without an error.
func (v *Verifier) learn(file string) {
	if v.license(Hash(file)) != nil {
		return
	}
	l, err := license.Verify([]byte(file), v.vendorKeys)
	if err != nil || string(l.Text) != file || len(l.Files()) > 1 { // other line endings or signatures would give one license many hashes
		return
	}
	signed := &signedLicense{l, map[string][]lease.Entitlement{}}
	for _, line := range l.Lines() {
		signed.bySerial[line.Serial] = append(signed.bySerial[line.Serial], line)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if hash := Hash(file); v.licenses[hash] == nil {
		v.licenses[hash] = signed
		v.hashes = append(v.hashes, hash)
	}
}

// Open checks that a proof contains the expected nonce and that its signature matches the public key in the proof.
// Anyone can create a proof that passes these checks, so call Check before you treat a seat as genuine.
func (v *Verifier) Open(p Proof, nonce string) (*Statement, error) {
	if p.Statement == "" {
		return nil, notGenuine("the license server sent no proof for the seat and may need an upgrade")
	}
	s := readStatement(p.Statement)
	if s == nil || len(p.Licences) > lease.MaxTenantLicenses {
		return nil, notGenuine("the license server's proof is damaged or was modified")
	}
	if len(nonce) < MinNonce || s.Nonce != nonce {
		return nil, notGenuine("the license server's proof was made for another request")
	}
	for _, file := range p.Licences {
		v.learn(file)
	}
	return s, nil
}

// readStatement returns nil if the statement's format or signature is invalid.
func readStatement(text string) *Statement {
	rest, ok := strings.CutPrefix(text, header)
	if !ok || len(text) > MaxStatement {
		return nil
	}
	body, tail, _ := strings.Cut(rest, ".")
	signature, err := encoding.DecodeString(tail)
	if err != nil || len(tail) != encoding.EncodedLen(ed25519.SignatureSize) { // the decoder ignores newlines
		return nil
	}
	var s Statement
	if payload, err := encoding.DecodeString(body); err != nil || json.Unmarshal(payload, &s) != nil {
		return nil
	}
	public, ok := license.ParseKeyName(s.Key)
	if !ok || !ed25519.Verify(public, []byte(text[:len(header)+len(body)]), signature) {
		return nil
	}
	return &s
}

// Borrowed verifies a borrow token using the proof that came with it. The proof contains a hash of the whole token, so
// the token's signature need not be checked. Borrowed does not check the validity period or the holder. Use Claims.At
// and Claims.For for those checks.
func (v *Verifier) Borrowed(token string, p Proof) (offline.Claims, Seat, error) {
	s, err := v.Open(p, Hash(token))
	if err != nil {
		return offline.Claims{}, Seat{}, err
	}
	c, ok := offline.Peek(token)
	if !ok || !s.Borrowed {
		return offline.Claims{}, Seat{}, notGenuine("the proof is not for a borrowed seat")
	}
	want := Want{Ref: c.Ref(), Item: lease.Item{Feature: c.Feature, Version: c.Version, Count: c.Count}}
	seat, terms, err := v.check(s, want, s.Date, lease.DateOf(c.Until()))
	switch {
	case err != nil:
	case c.Until().Sub(time.Unix(c.NotBefore, 0)) > time.Duration(terms.BorrowHours)*time.Hour:
		err = notGenuine("%s is borrowed for longer than the %d-hour limit of license %s", c.Feature, terms.BorrowHours, seat.Licence)
	default:
		return c, seat, nil
	}
	return offline.Claims{}, Seat{}, err
}
