package reports

import (
	"math/bits"
	"strings"

	"github.com/seatkeeper/seatkeeper/internal/strictyaml"
)

// Two names that differ by at most maxTypos letters may be meant to be the same.
const maxTypos = 2

// spelling is a feature's name, prepared for many comparisons.
type spelling struct {
	name, lower string
	// letters has one bit for each letter that occurs an odd number of times. A typo changes at most two bits, so most
	// pairs of names need no edit distance.
	letters uint64
}

func spellingOf(name string) spelling {
	s := spelling{name: name, lower: strings.ToLower(name)}
	for _, c := range []byte(s.lower) {
		s.letters ^= 1 << (c % 39) // gives the digits and the letters different bits
	}
	return s
}

func (s *spelling) resembles(other *spelling) bool {
	return bits.OnesCount64(s.letters^other.letters) <= 2*maxTypos && strictyaml.EditDistance(s.lower, other.lower) <= maxTypos
}

type tenantVendor struct{ tenant, vendor string }

// unbundledNames returns the names of the pools that no package or product pays for.
func unbundledNames(rows []*row) map[tenantVendor][]spelling {
	names := map[tenantVendor][]spelling{}
	for _, x := range rows {
		if x.feature != nil && x.PaidBy == "" {
			key := tenantVendor{x.Tenant, x.Vendor}
			names[key] = append(names[key], spellingOf(x.Feature))
		}
	}
	return names
}
