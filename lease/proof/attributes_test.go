package proof

import (
	"maps"
	"testing"
)

func TestLicenseAttributesApplyOnlyToTheSeatsOfTheirOwnLicense(t *testing.T) {
	for name, expiries := range map[string][2]string{
		"the upgrade expires last":  {"2027-01-01", "2027-02-01"},
		"the upgrade expires first": {"2027-02-01", "2027-01-01"},
		"both expire together":      {"never", "never"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.install(vendor, "order", "feature: cad; count: 10; #@attribute: CORES=2; expiry: "+expiries[0])
			s.install(vendor, "upgrade", "feature: cad; count: 1; #@attribute: CORES=64; expiry: "+expiries[1])
			seats := map[string]int{}
			for _, held := range s.takeAll() {
				verified := s.want("a licensed seat", held, genuine).Origin.Attributes
				if reported := held[0].Origin.Attributes; reported != verified {
					t.Errorf("seat %v: the server reports %q, but the program verifies %q", held[0].Seats, reported, verified)
				}
				seats[verified.Get("cores")]++
			}
			if want := map[string]int{"2": 10, "64": 1}; !maps.Equal(seats, want) {
				t.Errorf("seats by cores: got %v, want %v", seats, want)
			}
		})
	}
}
