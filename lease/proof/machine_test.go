package proof

import (
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

// The site installs any license, as a modified server would.
func TestVerifierRejectsASeatOfAMachineLicense(t *testing.T) {
	s := newSite(t)
	s.cluster = "any\nmachine: " + license.MachineCode("some ID", "acme")
	s.install(vendor, "a", "feature: cad; count: uncounted")
	held := s.take("ann")
	if _, err := s.check(s.prove(held), held[0]); reasonOf(err) != lease.NotGenuine || !strings.Contains(err.Error(), "machine license") {
		t.Errorf("got %v, want a refusal of the machine license", err)
	}
}
