package changes

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/internal/timetext"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
)

// Kinds lists the kinds of changes.
var Kinds = []string{"license", "key", "policy", "price", "product", "token", "lease", "booking", "note", "mirror", "member", "backup", "cluster"}

// Description says what a change does.
type Description struct {
	Kind, Action, Tenant, Subject string
	Details                       []string
	// class separates the daily limits of changes that have the same kind and action.
	class string
}

// Of returns a description. The tenant is empty for a change to the cluster.
func Of(kind, action, tenant, subject string, details ...string) *Description {
	return &Description{Kind: kind, Action: action, Tenant: tenant, Subject: subject, Details: details}
}

// Describe returns nil unless a command is an administrative change. It copies fields one by one, because commands contain secrets.
// The details of a setting come from its preview; see WithDifference.
func (r *Recorder) Describe(ctx context.Context, cmd lease.Command) *Description {
	switch c := cmd.(type) {
	case lease.InstallLicense:
		if c.License.Revoked {
			return Of("license", "revoked", tenantOf(c.License.Tenant), c.License.ID)
		}
		return Of("license", "applied", tenantOf(c.License.Tenant), c.License.ID)
	case lease.RemoveLicense:
		return Of("license", "removed", tenantOf(c.Tenant), c.ID)
	case lease.TrustKey:
		id, _ := license.KeyID(c.Key) // the handler has checked the key
		if c.Remove {
			return Of("key", "removed", "", id)
		}
		return Of("key", "trusted", "", id)
	case lease.RotateBorrowKey:
		if !c.IfNone {
			return Of("key", "rotated", "", c.Kid, "signing key for borrowed seats")
		}
	case lease.ApplyPolicy:
		return Of("policy", "applied", tenantOf(c.Policy.Tenant), "")
	case lease.SetPrices:
		d := Of("price", "changed", tenantOf(c.Tenant), "")
		if len(c.Changes) == 1 {
			x := c.Changes[0]
			d.Subject = words(x.Vendor, x.Feature, x.Version, x.Variant)
		}
		return d
	case lease.SetProducts:
		d := Of("product", "changed", tenantOf(c.Tenant), "")
		if len(c.Changes) == 1 {
			x := c.Changes[0]
			d.Subject = words(x.Vendor, x.Server, x.Name)
		}
		return d
	case fsm.CreateToken:
		return ofNewToken(c)
	case fsm.RevokeToken:
		table, _ := r.Node.Access()
		return OfRevokedTokens([]*access.Token{cmp.Or(table.Find(c.ID), &access.Token{ID: c.ID})})
	case lease.Kill:
		if c.Requeue {
			return r.ofRequeue(c)
		}
		return r.ofLeases("revoked", c.Refs...)
	case lease.RevokeBorrow:
		return r.ofLeases("revoked", lease.Ref{ID: c.ID})
	case lease.CancelWaiter:
		return r.ofWait(c)
	case lease.CancelBooking:
		if token := auth.CallerOf(ctx).Token; token == nil || token.Role != access.Scheduler { // a scheduler cancels the booking of every job that ends
			return r.ofBooking("canceled", c.Tenant, c.ID)
		}
	case lease.SetNote:
		if c.Keep == 0 {
			return Of("note", "removed", c.Tenant, c.Key)
		}
		return Of("note", "set", c.Tenant, c.Key, "for "+timetext.FormatDuration(c.Keep)+Labeled(": ", c.Text))
	case lease.RemoveMirror:
		return Of("mirror", "removed", tenantOf(c.Tenant), c.Name)
	case lease.RecordLogImports:
		if c.By != "" && len(c.Imports) > 0 {
			return Of("mirror", "imports removed", c.Imports[0].Tenant, "", fmt.Sprint("imports of debug logs: ", len(c.Imports)))
		}
	case fsm.JoinNode:
		return Of("member", "joined", "", c.Name, "received the cluster's keys", "address "+c.Address)
	case fsm.RetireNode:
		if c.Admit {
			return Of("member", "admitted", "", c.ID)
		}
		return Of("member", "retired", "", c.ID)
	case lease.LiftFence:
		return Of("cluster", "fence lifted", c.Tenant, c.Feature)
	case lease.ConfirmDate:
		return Of("cluster", "date confirmed", "", c.Date.Time().Format(time.RFC3339))
	}
	return nil
}

// ofNewToken gives the tokens that can change settings limits of their own, so that a flood of other tokens cannot hide one.
func ofNewToken(c fsm.CreateToken) *Description {
	d := Of("token", "created", c.Token.Tenant, c.Token.ID, TokenStatement(&c.Token))
	if c.Reset {
		d.Action = "reset"
	}
	if role := c.Token.Role; role == access.Admin || role == access.Manager {
		d.class = role.String()
	}
	return d
}

// OfRevokedTokens describes the revocation of one or more access tokens of one tenant.
func OfRevokedTokens(tokens []*access.Token) *Description {
	d := Of("token", "revoked", tokens[0].Tenant, oneOrCount(tokens[0].ID, len(tokens), "tokens"))
	for _, x := range tokens {
		d.Details = append(d.Details, TokenStatement(x))
	}
	return d
}

// OfCanceledWaits describes the removal of one or more queue entries of one tenant.
func OfCanceledWaits(waits []lease.QueueEntry) *Description {
	d := Of("lease", "dequeued", waits[0].Tenant, oneOrCount(fmt.Sprint(waits[0].Handle), len(waits), "requests"))
	for i := range waits {
		d.Details = append(d.Details, WaitStatement(&waits[i]))
	}
	return d
}

// ofWait has no details if the entry is newer than this node's state.
func (r *Recorder) ofWait(c lease.CancelWaiter) *Description {
	d := Of("lease", "dequeued", tenantOf(c.Tenant), fmt.Sprint(c.Handle))
	r.Node.ReadStale(func(ld *lease.Ledger) {
		if w, found := ld.QueueEntryByHandle(c.Tenant, c.Handle); found {
			d = OfCanceledWaits([]lease.QueueEntry{w})
		}
	})
	return d
}

func (r *Recorder) ofBooking(action, tenant, id string) *Description {
	d := Of("booking", action, tenantOf(tenant), id)
	var b lease.Booking
	r.Node.ReadStale(func(ld *lease.Ledger) { b = ld.BookingWithID(d.Tenant, id) })

	for _, line := range b.Lines {
		d.Details = append(d.Details, seatsOf(line.Count, line.Feature)+Labeled(" for ", cmp.Or(b.Job.Identity.User, b.Only.User)))
	}
	return d
}

// ofRequeue describes the requeued leases, or else the unused seats that a booking gives up.
func (r *Recorder) ofRequeue(c lease.Kill) *Description {
	d := r.ofLeases("requeued", c.Refs...)
	if d == nil && c.Booking != "" {
		return r.ofBooking("requeued", c.Tenant, c.Booking)
	}
	return d
}

// ofLeases describes the revocation of leases. Each request selects them within one tenant.
func (r *Recorder) ofLeases(action string, refs ...lease.Ref) *Description {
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

	d := Of("lease", action, found[0].Tenant, oneOrCount(found[0].ID.String(), len(found), "leases"))
	for i := range found {
		d.Details = append(d.Details, LeaseStatement(&found[i]))
	}
	return d
}

// oneOrCount returns the subject of a change that concerns one or more things.
func oneOrCount(first string, count int, plural string) string {
	if count == 1 {
		return first
	}
	return fmt.Sprint(count, " ", plural)
}

func words(list ...string) string { return strings.Join(strings.Fields(strings.Join(list, " ")), " ") }

func tenantOf(name string) string { return cmp.Or(name, lease.DefaultTenant) }
