package proof

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"golang.org/x/mod/sumdb/note"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

// The customer's signing key is generated under the vendor's name, so the customer can use it to sign forged licenses.
var (
	vendor, vendorKey, _ = note.GenerateKey(rand.NewChaCha8([32]byte{1}), "acme")
	customer, _, _       = note.GenerateKey(rand.NewChaCha8([32]byte{2}), "acme")

	launch   = time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC)
	siteSeed = lease.ClusterSeed{1}
)

const (
	testNonce              = "0123456789abcdef"
	genuine   lease.Reason = ""
)

// site simulates a customer's installation: a ledger that installs any license without verifying it, and a licensed program
// that verifies the seats that it is granted.
type site struct {
	*testing.T
	ledger   *lease.Ledger
	signer   *Signer
	verifier *Verifier
	cluster  string // the value of the "cluster:" field in the next license that install signs
	index    uint64
}

func newSite(t *testing.T) *site {
	s := &site{T: t, ledger: lease.NewLedger(), signer: NewSigner()}
	s.ledger.Advance(1, lease.DateOf(launch))
	s.apply(lease.SetClusterKey{Seed: siteSeed})
	s.cluster = KeyOf(s.ledger)
	s.newProgram(false)
	return s
}

// newPoolingSite returns a site whose ledger puts the seats of forged and genuine licenses into one pool, as servers before
// log version 5 do.
func newPoolingSite(t *testing.T) *site {
	s := newSite(t)
	s.must(s.ledger.SetLogVersion(4))
	return s
}

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *site) newProgram(requireBound bool) {
	var err error
	s.verifier, err = NewVerifier([]string{vendorKey}, requireBound)
	s.must(err)
}

func (s *site) apply(cmd lease.Command) lease.Reply {
	s.index++
	return s.ledger.Apply(s.index, cmd)
}

// install signs and installs a license, and returns the file. Each block is one entry, with "; " between its lines.
// Missing serials, versions and expiry dates get default values.
func (s *site) install(key, id string, blocks ...string) string {
	s.Helper()
	text := fmt.Sprintf("seatkeeper-license/1\nlicense: %s\nvendor: acme\ntenant: default\ncustomer: Söhne & Co\ncluster: %s\nissued: 2026-01-01\n", id, s.cluster)
	for i, block := range blocks {
		text += strings.ReplaceAll(block, "; ", "\n") + fmt.Sprintf("\nserial: %s-%d\n", id, i)
		for _, line := range []string{"version: 1\n", "expiry: never\n"} {
			if !strings.Contains(block, strings.Fields(line)[0]) {
				text += line
			}
		}
	}
	file, err := license.Sign([]byte(text), key)
	s.must(err)
	l, _, err := license.Inspect(file)
	s.must(err)
	if r := s.apply(lease.InstallLicense{License: l, Replace: true}).Refusal; r != nil {
		s.Fatal(r)
	}
	return string(file)
}

// take checks out a seat of cad with a new session.
func (s *site) take(user string) []lease.Lease {
	return s.apply(lease.Checkout{Session: lease.SessionRef{ID: lease.SessionID{byte(s.index)}},
		Principal: lease.Principal{User: user, Host: "ws"}, Items: []lease.Item{{Feature: "cad", Count: 1}}}).Leases
}

func (s *site) prove(held []lease.Lease) Proof {
	return s.signer.Sign(Request{Nonce: testNonce, Known: s.verifier.Known()}, Gather(s.ledger, held), "c1", Position{})
}

func (s *site) statement(held []lease.Lease) *Statement {
	st, err := s.verifier.Open(s.prove(held), testNonce)
	s.must(err)
	return st
}

func (s *site) check(p Proof, l lease.Lease) (Seat, error) {
	st, err := s.verifier.Open(p, testNonce)
	if err != nil {
		return Seat{}, err
	}
	return s.verifier.Check(st, Want{Ref: l.Ref, Item: lease.Item{Feature: "cad", Version: "1", Count: 1},
		Session: l.Session.String(), User: l.Principal.User, Host: "ws"}, launch)
}

func (s *site) want(what string, held []lease.Lease, reason lease.Reason) Seat {
	s.Helper()
	seat, err := s.check(s.prove(held), held[0])
	if reasonOf(err) != reason {
		s.Errorf("%s: %v, want %q", what, err, reason)
	}
	return seat
}

func reasonOf(err error) lease.Reason {
	if r, ok := errors.AsType[*lease.Refusal](err); ok {
		return r.Reason
	}
	if err != nil {
		return "no refusal"
	}
	return genuine
}
