package checker

import (
	"github.com/seatkeeper/seatkeeper/jepsen/history"
	"github.com/seatkeeper/seatkeeper/jepsen/model"
)

// CheckEditions implements check R6, on a feature with several editions whose license is renewed. Each edition is counted
// by itself, across all of its versions. No grant may raise an edition's seats in use above its license, and no request
// may be denied while its edition has a free seat.
//
// The log does not name the variant of a lease or an entitlement. Each edition therefore has versions of its own, and
// its name as its serial.
func CheckEditions(r *Run) Verdict {
	vb := newVerdictBuilder("R6", "each edition is counted by itself")
	licensed := map[string]int{}
	editionOf := map[string]string{} // by version
	downgrades := 0
	var acc *model.Account
	used := func(edition string) (n int) {
		for _, p := range acc.Leases {
			if p.Feature == r.Editions && editionOf[p.Version] == edition {
				n += p.Count
			}
		}
		return n
	}
	renew := func(x *history.LicenseFile) {
		for _, e := range x.Entitlements {
			if e.Feature != r.Editions {
				continue
			}
			if e.Count < min(used(e.Serial), licensed[e.Serial]) {
				downgrades++
			}
			licensed[e.Serial] = e.Count
			editionOf[e.Version] = e.Serial
		}
	}
	acc = r.newAccount(model.Hooks{
		Granted: func(p *model.Lease, _ *history.Command, _ int) {
			if p.Feature != r.Editions {
				return
			}
			vb.checked++
			if edition := editionOf[p.Version]; used(edition) > licensed[edition] {
				vb.violation("entry %d: with lease %d, %d seats of the edition %q are in use, but the licensed count is %d", acc.At.Index, p.ID, used(edition), edition, licensed[edition])
			}
		},
		After: func(c *history.Command) {
			if c.Kind == history.KindInstall && c.Result.Reason == "" && c.License != nil {
				renew(c.License)
			}
			denied := c.Kind == history.KindCheckout && c.Result.Reason == "no_seats" && !c.Result.Replayed
			if !denied || c.Items[0].Feature != r.Editions {
				return
			}
			vb.checked++
			if edition := c.Items[0].Variant; used(edition)+c.Items[0].Count <= licensed[edition] {
				vb.violation("entry %d: %s is denied the edition %q at %d of %d seats in use", acc.At.Index, c.User, edition, used(edition), licensed[edition])
			}
		},
	})
	r.follow(acc, vb)
	if downgrades == 0 {
		vb.inconclusive("no renewal had fewer seats than were in use")
	}
	return vb.done("%d grants and denials, %d renewals with fewer seats than were in use", vb.checked, downgrades)
}
