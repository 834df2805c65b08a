package reports

import (
	"iter"
	"maps"
	"math/big"
	"math/bits"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease/names"
)

// mergeUsers gives all spellings of a person one number, and one count of shortages. It needs the users of the whole period.
func (s *survey) mergeUsers() {
	spellings := make([]string, len(s.users))
	for user, n := range s.users {
		spellings[n] = user
	}

	s.people = names.NewRows(names.User)
	for tenant, use := range s.uses() {
		for n := range setBits(&use.users) {
			if n < len(spellings) {
				s.people.Add(tenant, spellings[n])
			}
		}
		for user := range use.shortagesOf {
			s.people.Add(tenant, user)
		}
	}

	for tenant, use := range s.uses() {
		for _, n := range slices.Collect(setBits(&use.users)) {
			if n >= len(spellings) {
				continue
			}
			if label := s.people.Label(tenant, spellings[n]); label != spellings[n] {
				use.users.SetBit(&use.users, n, 0)
				use.users.SetBit(&use.users, s.number(label), 1)
			}
		}
		for user, shortages := range maps.Clone(use.shortagesOf) {
			if label := s.people.Label(tenant, user); label != user {
				delete(use.shortagesOf, user)
				use.shortagesOf[label] += shortages
			}
		}
	}
}

// uses yields the use of each feature, edition and pool, with its tenant.
func (s *survey) uses() iter.Seq2[string, *poolUse] {
	return func(yield func(string, *poolUse) bool) {
		for key, features := range s.features {
			for _, f := range features {
				all := slices.AppendSeq(slices.AppendSeq([]*poolUse{&f.all}, maps.Values(f.editions)), maps.Values(f.pools))
				for _, use := range all {
					if !yield(key.tenant, use) {
						return
					}
				}
			}
		}
	}
}

// setBits yields the positions of the bits that are 1.
func setBits(set *big.Int) iter.Seq[int] {
	return func(yield func(int) bool) {
		for i, word := range set.Bits() {
			for ; word != 0; word &= word - 1 {
				if !yield(i*bits.UintSize + bits.TrailingZeros(uint(word))) {
					return
				}
			}
		}
	}
}
