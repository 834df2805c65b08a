package proof

import (
	"fmt"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestReusedLingeringSeatPassesVerificationAfterAReduction(t *testing.T) {
	for name, entries := range map[string][]string{
		"separate seats": {"feature: cad; count: %d"},
		"a suite":        {"suite: studio; component: cad; count: %d"},
		"license tokens": {"feature: units; count: %d", "feature: cad; count: uncounted; tokens: 1 of units"},
	} {
		for _, share := range []string{"none", "user max 2"} {
			t.Run(name+" shared by "+share, func(t *testing.T) {
				s := newSite(t)
				install := func(count int) {
					blocks := append([]string{fmt.Sprintf(entries[0], count)}, entries[1:]...)
					blocks[len(blocks)-1] += "; linger: 8h; end-at-expiry: yes; expiry: never; share: " + share
					s.install(vendor, "order", blocks...)
				}
				install(3)
				for _, user := range []string{"ann", "bob", "cy"} {
					s.apply(lease.CheckIn{Session: lease.SessionRef{ID: s.take(user)[0].Session}})
				}
				install(2)
				for _, user := range []string{"cy", "bob"} {
					held := s.take(user)
					if len(held) == 0 {
						t.Fatalf("%s was denied", user)
					}
					seat := s.want(user, held, genuine)
					held = s.apply(lease.Renew{Session: lease.SessionRef{ID: held[0].Session}}).Leases
					if len(held) == 0 {
						t.Fatalf("the server ended the lease of %s", user)
					}
					if _, err := s.verifier.Recheck(s.statement(held), seat, launch); err != nil {
						t.Errorf("the program of %s rejects its seat: %v", user, err)
					}
				}
			})
		}
	}
}
