package proof

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/offline"
)

const (
	lastingSeat   = "feature: cad; count: 1; borrow: 720h"
	expiringSeats = "feature: cad; count: 9; borrow: 720h; expiry: 2026-06-01"
	pricedSeats   = "feature: cad; count: uncounted; borrow: 720h; tokens: 5 of units"
)

// borrow borrows a seat of cad and returns the result of the client's verification of that seat. If edit is not nil, it
// first changes the server's signed statement about the seat.
func (s *site) borrow(user string, term time.Duration, edit func(*Statement)) lease.Reason {
	s.Helper()
	s.apply(lease.RotateBorrowKey{Kid: "k", Seed: [32]byte{1}, Public: [32]byte{1}, IfNone: true})
	r := s.apply(lease.Borrow{Session: lease.SessionRef{ID: lease.SessionID{byte(s.index)}}, For: term,
		Principal: lease.Principal{User: user, Host: "ws"}, Item: lease.Item{Feature: "cad", Count: 1}})
	if r.Refusal != nil {
		s.Fatal(r.Refusal)
	}
	claims, err := json.Marshal(offline.Claims{Feature: "cad", Version: "1", Count: 1, LeaseID: r.Leases[0].ID, FencingToken: r.Leases[0].Token,
		NotBefore: launch.Unix(), Expires: launch.Add(term).Unix()})
	s.must(err)
	token := "." + encoding.EncodeToString(claims) + "."
	p := s.signer.Sign(ForToken(token), Gather(s.ledger, r.Leases), "c1", Position{})
	if edit != nil {
		st := readStatement(p.Statement)
		edit(st)
		p.Statement = newKey(siteSeed).sign(st)
	}
	_, _, err = s.verifier.Borrowed(token, p)
	return reasonOf(err)
}

// asLogVersion4 removes from a server's statement about its leases the fields that servers of log version 4 do not send.
func asLogVersion4(st *Statement) {
	for i, p := range st.Leases[0].Pools {
		st.Leases[0].Pools[i] = Pool{Feature: p.Feature, Version: p.Version, Highest: p.Highest, InUse: p.InUse, Lines: p.Lines}
	}
}

func TestBorrowedSeatMustNotOutlastItsLicenseEntries(t *testing.T) {
	const weeks = 25 * 24 * time.Hour
	for name, c := range map[string]struct {
		version        uint32
		signed, forged []string
		edit           func(*Statement)
	}{
		"seats":                   {4, []string{lastingSeat, expiringSeats}, nil, nil},
		"seats, released server":  {4, []string{lastingSeat, expiringSeats}, nil, asLogVersion4},
		"seats, forged extension": {5, []string{lastingSeat, expiringSeats}, []string{"feature: cad; count: 9; borrow: 720h"}, nil},
		"tokens":                  {4, []string{pricedSeats, "feature: units; count: 5", "feature: units; count: 45; expiry: 2026-06-01"}, nil, nil},
		"tokens, released server": {4, []string{pricedSeats, "feature: units; count: 5", "feature: units; count: 45; expiry: 2026-06-01"}, nil, asLogVersion4},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.must(s.ledger.SetLogVersion(c.version))
			s.install(vendor, "a", c.signed...)
			if c.forged != nil {
				s.install(customer, "b", c.forged...)
			}
			if got := s.borrow("ann", weeks, c.edit); got != genuine {
				t.Errorf("the seat that stays licensed: %s", got)
			}
			if got := s.borrow("bob", weeks+time.Hour, c.edit); got != lease.NotGenuine {
				t.Errorf("a second seat for weeks: %q", got)
			}
			if got := s.borrow("eve", time.Hour, c.edit); got != genuine {
				t.Errorf("a seat for an hour: %s", got)
			}
		})
	}
}

func TestBorrowedSeatPassesVerificationEvenIfOtherSeatsExpireBeforeItsReturn(t *testing.T) {
	s := newSite(t)
	s.install(vendor, "a", lastingSeat, expiringSeats)
	s.take("ann")
	s.take("bob")
	if got := s.borrow("eve", 48*time.Hour, nil); got != genuine {
		t.Errorf("the only borrowed seat: %s", got)
	}
}

func TestSeatThatUsesTheOverdraftOfItsTokenPoolOrSuitePassesVerification(t *testing.T) {
	for payer, blocks := range map[string][]string{
		"units":  {pricedSeats, "feature: units; count: 5; overdraft: 10"},
		"studio": {"suite: studio; count: 1; overdraft: 2; component: cad; borrow: 720h"},
	} {
		s := newSite(t)
		s.install(vendor, "a", blocks...)
		rules := []lease.Rule{{Kind: lease.RuleMaxOverdraft, Feature: payer, Seats: 10}}
		if r := s.apply(lease.ApplyPolicy{Policy: lease.Policy{Tenant: lease.DefaultTenant, Rules: rules}}).Refusal; r != nil {
			t.Fatal(r)
		}
		s.take("ann")
		s.want(payer, s.take("bob"), genuine)
		if got := s.borrow("eve", time.Hour, nil); got != genuine {
			t.Errorf("borrowed with an overdraft of %s: %s", payer, got)
		}
	}
}

// A server of log version 4 ignores the newer license terms, so it puts entries that differ only in those terms into one pool.
func TestVerifierAddsUpLicenseEntriesThatOldServersPutIntoOnePool(t *testing.T) {
	s := newSite(t)
	s.install(vendor, "a", "feature: cad; count: 1", "feature: cad; count: 1; max-lease-time: 5m; borrow-reclaim: off")
	l := s.ledger.Licenses("")[0]
	l.Entitlements = []lease.Entitlement{l.Entitlements[0], l.Entitlements[1]}
	l.Entitlements[1].Terms = l.Entitlements[0].Terms
	s.apply(lease.InstallLicense{License: l, Replace: true})
	s.take("ann")
	s.want("the second seat", s.take("bob"), genuine)
}

// A server of log version 7 puts named and floating entries into one pool.
func TestVerifierAddsUpNamedAndFloatingEntries(t *testing.T) {
	s := newSite(t)
	const entry = "feature: cad; count: 1; share: user max 2 total 2"
	s.install(vendor, "a", entry, entry+"; named-users: yes")
	l := s.ledger.Licenses("")[0]
	l.Entitlements = []lease.Entitlement{l.Entitlements[0], l.Entitlements[1]}
	l.Entitlements[1].NamedUsers = false
	s.apply(lease.InstallLicense{License: l, Replace: true})
	s.take("ann")
	s.want("the second seat", s.take("bob"), genuine)
}
