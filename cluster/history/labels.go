package history

import (
	"maps"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// converter turns the ledger's events into records. Equal pools and holders share one message, which must not be
// modified. The zero value is ready to use.
type converter struct {
	groupings map[string]compiledPolicy // by tenant; "" for the tenants without a policy
	sweepAt   int                       // the number of groupings at which those of former tenants are removed
	pools     map[poolKey]*hv1.Pool
	holders   map[holderKey]*hv1.Holder
}

type compiledPolicy struct {
	policy   *lease.Policy
	names    lease.NameRules
	grouping *lease.Grouping
}

type poolKey struct {
	tenant, vendor, feature, version, variant, license, paidBy, paidByVersion string
	external                                                                  lease.ExternalSource
	polled                                                                    bool
}

type holderKey struct {
	grouping *lease.Grouping
	who      lease.Principal
}

func (c *converter) pool(k poolKey) *hv1.Pool {
	if c.pools[k] == nil {
		if c.pools == nil || len(c.pools) >= maxCached {
			c.pools = map[poolKey]*hv1.Pool{}
		}
		c.pools[k] = &hv1.Pool{Tenant: k.tenant, Vendor: k.vendor, Feature: k.feature, Version: k.version, Variant: k.variant, License: k.license,
			PaidBy: k.paidBy, PaidByVersion: k.paidByVersion, Mirror: k.external.Mirror, Server: k.external.Server, Polled: k.polled}
	}
	return c.pools[k]
}

func (c *converter) poolOf(e *lease.Event) *hv1.Pool {
	polled := e.External.Mirror != "" && e.InstanceID == lease.MirrorProjectPrefix+e.External.Mirror
	return c.pool(poolKey{e.Tenant, e.Vendor, e.Feature, e.Version, e.Variant, e.License, e.Payment.Feature, e.Payment.Version, e.External, polled})
}

// groupingOf compiles a tenant's policy, and forgets the policy that it replaces. It keeps the policies of all other
// tenants, because the leases of any number of tenants can alternate.
func (c *converter) groupingOf(tenant string, policies lease.Policies) *lease.Grouping {
	policy := policies.Of(tenant)
	if policy == nil {
		tenant = ""
	}
	old, found := c.groupings[tenant]
	if found && old.policy == policy && old.names == policies.Names {
		return old.grouping
	}

	switch {
	case c.groupings == nil:
		c.groupings = map[string]compiledPolicy{}
		c.holders = map[holderKey]*hv1.Holder{}
	case found:
		clear(c.holders) // their keys refer to the old grouping
	case len(c.groupings) >= c.sweepAt:
		maps.DeleteFunc(c.groupings, func(tenant string, x compiledPolicy) bool { return x.policy != policies.Of(tenant) })
		clear(c.holders)
		c.sweepAt = 2 * len(c.groupings)
	}
	c.groupings[tenant] = compiledPolicy{policy, policies.Names, lease.NewGrouping(policy, policies.Names)}
	return c.groupings[tenant].grouping
}

func (c *converter) holderOf(e *lease.Event, policies lease.Policies) *hv1.Holder {
	g := c.groupingOf(e.Tenant, policies)
	k := holderKey{g, e.Principal}
	h := c.holders[k]
	if h == nil {
		if len(c.holders) >= maxCached {
			clear(c.holders)
		}
		p := &k.who
		h = &hv1.Holder{User: p.User, Host: p.Host, Project: p.Project, Display: p.Display, Ip: p.IP, VendorDefined: p.VendorDefined}
		h.Groups, h.HostGroups = g.Of(k.who)
		c.holders[k] = h
	}
	return h
}

// lease fills in the record of an event that ends a lease, a booking or a part of one. The record shares memory with the event.
func (c *converter) lease(l *hv1.Lease, e *lease.Event, at Position, ending hv1.Ending, policies lease.Policies) *hv1.Lease {
	*l = hv1.Lease{
		Date: int64(at.Date), Index: at.Index, Id: uint64(e.Lease.ID), Ending: ending, Pool: c.poolOf(e), Holder: c.holderOf(e, policies),
		Start: int64(e.StartDate), Count: int32(e.Count), SharedPayment: e.Payment.Draw, Drawn: e.Payment.Count, Overdraft: e.Overdraft,
		Wait: e.Wait.Milliseconds(), Booking: e.Booking != "",
		Deducted: e.Deducted.Seats, DeductedDrawn: e.Deducted.Tokens, DeductedUntil: int64(e.Deducted.Until),
	}
	l.Session, l.InstanceId = requesterOf(e)
	if e.Shareable {
		l.SharedSeat = e.Charge
	}
	if ending == ended {
		l.Duration = max(e.At.Sub(e.Start).Milliseconds(), 0)
		l.Reason = uint32(e.Release)
	}
	return l
}

// The reasons for writing a lease record.
const (
	ended    = hv1.Ending_ENDING_UNSPECIFIED
	midnight = hv1.Ending_ENDING_MIDNIGHT
	cut      = hv1.Ending_ENDING_CUT
)

// denial returns the record of a Denied or Dequeued event. The record shares memory with the event.
func (c *converter) denial(e *lease.Event, at Position, event int, policies lease.Policies) *hv1.Denial {
	d := &hv1.Denial{
		Date: int64(at.Date), Index: at.Index, Event: int64(event), Pool: c.poolOf(e), Holder: c.holderOf(e, policies), Count: int32(e.Count),
		Drawn: e.Payment.Count, Reason: string(e.Reason), Final: e.Final, Wait: e.Wait.Milliseconds(),
	}
	d.Session, d.InstanceId = requesterOf(e)
	if e.Kind == lease.Dequeued {
		d.Queued = int64(e.StartDate)
		d.Capped = e.Capped
	}
	if e.Rule != nil {
		d.Rule = e.Rule.Explain()
	}
	return d
}

// PrincipalOf returns the client that a holder describes.
func PrincipalOf(h *hv1.Holder) lease.Principal {
	return lease.Principal{User: h.User, Host: h.Host, IP: h.Ip, Display: h.Display, VendorDefined: h.VendorDefined, Project: h.Project}
}

// SessionOf returns the session ID of a record.
func SessionOf(b []byte) (id lease.SessionID) {
	copy(id[:], b)
	return id
}
