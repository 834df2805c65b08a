package changes

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

// Kinds lists the kinds of changes.
var Kinds = []string{"license", "key", "policy", "price", "product", "token", "lease", "mirror", "member", "backup", "cluster"}

// ByExpiry is the requester of a revocation that only clears away an expired access token.
const ByExpiry = "expiry"

// Description says what a change does.
type Description struct {
	Kind, Action, Tenant, Subject string
	Details                       []string
}

// Of returns a description. The tenant is empty for a change to the cluster.
func Of(kind, action, tenant, subject string, details ...string) *Description {
	return &Description{kind, action, tenant, subject, details}
}

// describe returns nil unless a command is an administrative change. It copies fields one by one, because commands contain secrets.
// The details of a setting come from its preview; see WithDifference.
func (r *Recorder) describe(cmd lease.Command) *Description {
	switch c := cmd.(type) {
	case lease.InstallLicense:
		return Of("license", either(c.License.Revoked, "revoked", "applied"), tenantOf(c.License.Tenant), c.License.ID)
	case lease.RemoveLicense:
		return Of("license", "removed", tenantOf(c.Tenant), c.ID)
	case lease.TrustKey:
		id, _ := license.KeyID(c.Key) // the handler has checked the key
		return Of("key", either(c.Remove, "removed", "trusted"), "", id)
	case lease.RotateBorrowKey:
		if !c.IfNone {
			return Of("key", "rotated", "", c.Kid, "signing key for borrowed seats")
		}
	case lease.ApplyPolicy:
		return Of("policy", "applied", tenantOf(c.Policy.Tenant), "")
	case lease.SetPrices:
		x := c.Changes[0] // the handler has checked the command
		return Of("price", "changed", tenantOf(c.Tenant), either(len(c.Changes) == 1, words(x.Vendor, x.Feature, x.Version, x.Variant), ""))
	case lease.SetProducts:
		x := c.Changes[0]
		return Of("product", "changed", tenantOf(c.Tenant), either(len(c.Changes) == 1, words(x.Vendor, x.Server, x.Name), ""))
	case fsm.CreateToken:
		return ofToken(either(c.Reset, "reset", "created"), &c.Token)
	case fsm.RevokeToken:
		if c.By != ByExpiry {
			table, _ := r.Node.Access()
			return ofToken("revoked", cmp.Or(table.Find(c.ID), &access.Token{ID: c.ID}))
		}
	case lease.Kill:
		return r.ofLeases(c.Refs...)
	case lease.RevokeBorrow:
		return r.ofLeases(lease.Ref{ID: c.ID})
	case lease.CancelWaiter:
		return Of("lease", "dequeued", tenantOf(c.Tenant), fmt.Sprint(c.Handle))
	case lease.RemoveMirror:
		return Of("mirror", "removed", tenantOf(c.Tenant), c.Name)
	case lease.RecordLogImports:
		if c.By != "" && len(c.Imports) > 0 {
			return Of("mirror", "imports removed", c.Imports[0].Tenant, "", fmt.Sprint("imports of debug logs: ", len(c.Imports)))
		}
	case fsm.JoinNode:
		return Of("member", "joined", "", c.Name, "received the cluster's keys", "address "+c.Address)
	case fsm.RetireNode:
		return Of("member", either(c.Admit, "admitted", "retired"), "", c.ID)
	case lease.LiftFence:
		return Of("cluster", "fence lifted", c.Tenant, c.Feature)
	case lease.ConfirmDate:
		return Of("cluster", "date confirmed", "", c.Date.Time().Format(time.RFC3339))
	}
	return nil
}

func ofToken(action string, t *access.Token) *Description {
	expires := either(t.Expires == 0, "", t.Expires.Time().Format(time.RFC3339))
	return Of("token", action, t.Tenant, t.ID,
		labeled("role", t.Role.String(), "user", t.User, "vendor", t.Vendor, "description", t.Description, "expires", expires)...)
}

// ofLeases describes the revocation of leases. It has a tenant only if they all belong to the same.
func (r *Recorder) ofLeases(refs ...lease.Ref) *Description {
	var found []lease.Lease
	r.Node.ReadStale(func(ld *lease.Ledger) {
		for _, ref := range refs {
			if ref.ID != 0 { // 0 would select any lease
				one, _ := ld.Leases(lease.Filter{ID: ref.ID}, 0, 1)
				found = append(found, one...)
			}
		}
	})
	if len(found) == 0 {
		return nil
	}

	d := Of("lease", "revoked", found[0].Tenant, either(len(found) == 1, found[0].ID.String(), fmt.Sprint(len(found), " leases")))
	for _, l := range found {
		d.Tenant = either(l.Tenant == d.Tenant, d.Tenant, "")
		d.Details = append(d.Details, fmt.Sprintf("%d %s of %s on %s", l.Count, l.Feature, l.Principal.User, l.Principal.Host))
	}
	return d
}

// labeled takes pairs of a label and a value, and returns a line for each value that is not empty.
func labeled(pairs ...string) (lines []string) {
	for i := 0; i < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			lines = append(lines, pairs[i]+" "+pairs[i+1])
		}
	}
	return lines
}

func words(list ...string) string { return strings.Join(strings.Fields(strings.Join(list, " ")), " ") }

func tenantOf(name string) string { return cmp.Or(name, lease.DefaultTenant) }

func either(condition bool, yes, no string) string {
	if condition {
		return yes
	}
	return no
}
