package proof

import (
	"fmt"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

func (s *site) remove(id string) {
	s.Helper()
	if refusal := s.apply(lease.RemoveLicense{Tenant: "default", ID: id}).Refusal; refusal != nil {
		s.Fatal(refusal)
	}
}

// takeAll checks out seats for new users until one is denied.
func (s *site) takeAll() (all [][]lease.Lease) {
	for {
		held := s.take(fmt.Sprint("user", s.index))
		if len(held) == 0 {
			return all
		}
		all = append(all, held)
	}
}

// countVerified counts the leases that pass verification with the vendor's public key, so that a program would start.
func (s *site) countVerified(all [][]lease.Lease) (n int) {
	for _, held := range all {
		if _, err := s.check(s.prove(held), held[0]); err == nil {
			n++
		}
	}
	return n
}

func TestSeatOfARemovedForgedLicenseFailsVerification(t *testing.T) {
	s := newSite(t)
	s.install(customer, "forged", "feature: cad; count: 4")
	forged := s.takeAll()
	s.apply(lease.Kill{Refs: []lease.Ref{forged[0][0].Ref, forged[1][0].Ref}})
	s.remove("forged")
	s.install(vendor, "bought", "feature: cad; count: 2")
	if n := s.countVerified(forged[2:]); n != 0 {
		t.Errorf("%d programs start on seats 3 and 4 of a license for 2", n)
	}
}

func TestSwappingInAForgedLicenseDoesNotLetMoreProgramsRun(t *testing.T) {
	s := newSite(t)
	s.install(vendor, "bought", "feature: cad; count: 2")
	running := s.countVerified(s.takeAll())
	s.remove("bought")
	s.install(customer, "forged", "feature: cad; count: 2")
	s.install(vendor, "bought", "feature: cad; count: 2")
	if running += s.countVerified(s.takeAll()); running != 2 {
		t.Errorf("%d programs run on a license for 2", running)
	}
}
