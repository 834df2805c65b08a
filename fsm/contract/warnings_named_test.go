package contract

import (
	"fmt"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/internal/proptest"
	"github.com/seatkeeper/seatkeeper/lease"
)

// sellToNamedUsers changes the kind of some entries, or adds an entry of the other kind beside them.
func (c *change) sellToNamedUsers(d *document) {
	for i, e := range d.entries {
		if e.kind == "package" || e.name == tokenFeature || e.price > 0 || e.count == uncounted {
			continue
		}
		e.named = !e.named
		e.share = namedShare
		e.overdraft = 0
		switch c.IntN(4) {
		case 0:
			d.entries[i] = e
		case 1:
			e.count = c.Between(1, 4)
			d.entries = append(d.entries, e)
		}
	}
}

// installNamedSeats gives the installed licenses named entries, in both ledgers.
func (c *change) installNamedSeats() {
	c.site.docs = slices.Clone(c.site.docs)
	for i, old := range c.site.docs {
		d := old.clone()
		c.sellToNamedUsers(d)
		c.site.docs[i] = d
		c.site.logf("replaced by %s", d)
		for _, l := range []*replay{c.with, c.without} {
			l.mustApply(lease.InstallLicense{License: d.signed(), Replace: true})
		}
	}
}

// lists returns include rules that name users for some products. Some also open the floating seats.
func (c *change) lists() (rules []lease.Rule) {
	for _, name := range slices.Concat(features, []string{"studio", "atelier"}) {
		listed := slices.Clone(users[:c.IntN(6)])
		if !c.OneIn(3) {
			listed = append(listed, "*")
		}
		for _, user := range listed {
			rules = append(rules, lease.Rule{Kind: lease.RuleInclude, Feature: name, Who: lease.Subject{Type: lease.SubjectUser, Name: user}})
		}
		c.site.logf("the include rules of %s name %q", name, listed)
	}
	return rules
}

// A use is a user's request for a feature.
type use struct{ user, feature string }

// denials returns the reason for which each user would be denied each feature now, which is empty for a grant.
func (c *change) denials(l *replay) map[use]lease.Reason {
	reasons := map[use]lease.Reason{}
	for _, user := range users {
		for _, feature := range features {
			items, ok := l.Preview(lease.Checkout{Tenant: c.doc.tenant, Principal: lease.Principal{User: user, Host: "desk"}, Items: c.item(feature)})
			if !ok {
				reasons[use{user, feature}] = items[0].Refusal.Reason
			}
		}
	}
	return reasons
}

// checkUsers requires a warning for each user whom the file locks out. The argument has the denials of today without the
// file, because the seats that a renewal replaces have expired in both ledgers.
func (c *change) checkUsers(today map[use]lease.Reason) {
	otherwise := c.denials(c.without)
	now := c.denials(c.with)
	for _, user := range users {
		for _, feature := range features {
			u := use{user, feature}
			couldStart := otherwise[u] == "" || today[u] == "" && otherwise[u] != lease.NotIncluded
			if !couldStart || now[u] != lease.NotIncluded {
				continue
			}
			c.Note("a user is locked out", true)
			proptest.Require(c.warnedOfLockout(u), "%s can no longer start %s, without a warning", user, feature)
		}
	}
}

// warnedOfLockout reports whether a warning names the user, or says that a product with the feature loses floating seats.
func (c *change) warnedOfLockout(u use) bool {
	product := fmt.Sprintf(`\b(%s)\b`, strings.Join(c.productsWith(u.feature), "|"))
	return c.warned(`no place is left for .*\b`+u.user+`\b`) ||
		c.warned(`no users are named|only users with a place can use them`, product) ||
		c.losesSeatsOf(u.feature) || c.warned(`with named seats|does not renew|starts too late`, product)
}
