package proof

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"golang.org/x/mod/sumdb/note"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

// A program's request can require a signing key, a variant, and a license that is bound to the cluster. The program must be
// granted exactly as many seats as the matching license files contain, and each granted seat must pass verification.
func TestProgramIsGrantedExactlyTheSeatsThatMeetItsLicenseRequirements(t *testing.T) {
	type key struct{ vendor, signer, public string }
	var keys []key
	for i, vendor := range []string{"acme", "acme", "zeta"} {
		signer, public, _ := note.GenerateKey(rand.NewChaCha8([32]byte{byte(i)}), vendor)
		keys = append(keys, key{vendor, signer, public})
	}
	for seed := range uint64(100) {
		r, s := rand.New(rand.NewPCG(seed, 1)), newSite(t)
		own, bound, variant := keys[r.IntN(3)], r.IntN(3) == 0, []string{"", "", "pro"}[r.IntN(3)]
		accepted := map[string]int{} // the number of seats that the program accepts, by license ID
		for range 1 + r.IntN(8) {
			signers := [][]key{keys[:1], keys[1:2], keys[:2], keys[2:]}[r.IntN(4)]
			id, count := fmt.Sprint(signers[0].vendor, r.IntN(4)), 1+r.IntN(3)
			cluster, edition := []string{"any", s.cluster}[r.IntN(2)], []string{"basic", "pro"}[r.IntN(2)]
			file, err := license.Sign(fmt.Appendf(nil, "seatkeeper-license/1\nlicense: %s\nvendor: %s\ntenant: default\ncluster: %s\nissued: 2026-01-01\n"+
				"feature: cad\nversion: 1\ncount: %d\nexpiry: never\nserial: %[1]s-%[5]d\nshare: none\nvariant: %[6]s\n", id, signers[0].vendor, cluster, count, s.index, edition), signers[0].signer)
			if s.must(err); len(signers) > 1 {
				file, err = license.AddSignature(file, signers[1].signer)
				s.must(err)
			}
			l, err := license.Verify(file, []string{signers[len(signers)-1].public})
			s.must(err)
			s.apply(lease.InstallLicense{License: l, Replace: true})
			if accepted[id] = 0; (signers[0] == own || signers[len(signers)-1] == own) && (!bound || cluster != "any") && (variant == "" || variant == edition) {
				accepted[id] = count
			}
		}
		want, got := 0, 0
		for _, seats := range accepted {
			want += seats
		}
		id, _ := license.KeyID(own.public)
		s.verifier, _ = NewVerifier([]string{own.public}, bound)
		for item := (lease.Item{Feature: "cad", Count: 1, Accept: lease.Accept{Keys: id, Bound: bound, Variant: variant}}); ; got++ {
			held := s.apply(lease.Checkout{Session: lease.SessionRef{ID: lease.SessionID{byte(s.index)}}, Items: []lease.Item{item}}).Leases
			if len(held) == 0 {
				break
			}
			if _, err := s.verifier.Check(s.statement(held), Want{Ref: held[0].Ref, Item: item}, launch); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
		if s.must(s.ledger.Check()); got != want {
			t.Fatalf("seed %d: the program got %d seats, want %d", seed, got, want)
		}
	}
}

// The test sends no heartbeat, so the ledger keeps the lease after the license expires, as would a server that ignores the
// end-at-expiry term.
func TestClientEndsItsLeaseAtLicenseExpiryEvenIfTheServerDoesNot(t *testing.T) {
	const expiring = "; count: 5; expiry: 2026-06-01; grace: 1 days; end-at-expiry: yes"
	for name, c := range map[string]struct {
		blocks  []string
		key     string // the private key that signs the renewed license
		renewal string
		want    lease.Reason
	}{
		"not renewed":         {[]string{"feature: cad" + expiring}, "", "", lease.LicenseExpired},
		"without the term":    {[]string{strings.TrimSuffix("feature: cad"+expiring, "; end-at-expiry: yes")}, "", "", genuine},
		"renewed":             {[]string{"feature: cad" + expiring}, vendor, "feature: cad; count: 1; version: 2", genuine},
		"renewed by a forger": {[]string{"feature: cad" + expiring}, customer, "feature: cad; count: 1; version: 2", lease.LicenseExpired},
		"tokens expire":       {[]string{"feature: cad; count: 1; tokens: 1 of units", "feature: units" + expiring}, "", "", lease.LicenseExpired},
		"tokens are renewed":  {[]string{"feature: cad; count: 1; tokens: 1 of units", "feature: units" + expiring}, vendor, "feature: units; count: 1", genuine},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.install(vendor, "first", c.blocks...)
			held := s.take("ann")
			seat := s.want("the first seat", held, genuine)
			if c.renewal != "" {
				s.install(c.key, "renewal", c.renewal)
			}
			for days, want := range []lease.Reason{genuine, genuine, c.want} {
				now := launch.Add(time.Duration(days) * 24 * time.Hour)
				s.ledger.Advance(lease.Time(1).Add(now.Sub(launch)), lease.DateOf(now))
				later, err := s.verifier.Recheck(s.statement(held), seat, now)
				if seat = later; reasonOf(err) != want {
					t.Fatalf("after %d days: %v, want %q", days, err, want)
				}
			}
			if name == "renewed" && seat.Licence != "renewal" {
				t.Errorf("the seat shows the license %s", seat.Licence)
			}
		})
	}
}

func TestForgedLicenseDoesNotKeepALeaseValidAfterTheGenuineLicenseIsReduced(t *testing.T) {
	s := newSite(t)
	s.install(vendor, "order", "feature: cad; count: 2; expiry: never; end-at-expiry: yes")
	first, second := s.take("ann"), s.take("bob")
	seats := []Seat{s.want("seat 1", first, genuine), s.want("seat 2", second, genuine)}
	recheck := func(want ...lease.Reason) {
		t.Helper()
		for i, held := range [][]lease.Lease{first, second} {
			if _, err := s.verifier.Recheck(s.statement(held), seats[i], launch); reasonOf(err) != want[i] {
				t.Errorf("seat %d: %v, want %q", i+1, err, want[i])
			}
		}
	}
	s.install(customer, "forged", "feature: cad; count: 99")
	s.install(vendor, "order", "feature: cad; count: 1; expiry: never; end-at-expiry: yes")
	recheck(genuine, lease.LicenseExpired)
	s.install(vendor, "addition", "feature: cad; count: 1; version: 2")
	recheck(genuine, genuine)
}
