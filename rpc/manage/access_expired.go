package manage

import (
	"context"
	"iter"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/alarms"
)

// maxDropped limits how many expired access tokens one request revokes. It is more than 1, so that a backlog shrinks.
const maxDropped = 4

// dropExpired revokes a few expired access tokens before one is created. A token normally stays for as long as an alarm
// reports its expiry. If there is no room for the new token, those that have just expired go too.
func (h *accessService) dropExpired(ctx context.Context, next *access.Token, overQuota bool) error {
	table, today := h.s.cfg.Node.Access()
	if table.Valid(today) == table.Len() || table.Find(next.ID) != nil {
		return nil
	}
	var settled lease.Date // a token that has expired only because of wrong clocks becomes valid again
	_, err := h.s.cfg.Node.Read(ctx, func(ld *lease.Ledger) { settled = ld.SettledDate() })
	if err != nil {
		return err
	}
	var ids []string
	switch {
	case overQuota:
		ids = expiredOfTenant(table.OfTenant(next.Tenant), settled)
	case table.Len() >= access.MaxTokens:
		ids = firstExpired(table.Expiring(), settled)
	default:
		ids = firstExpired(table.Expiring(), settled-lease.Date(alarms.ExpiredTokenNotice/time.Millisecond))
	}
	_, err = removeAll(ctx, h.s, ids[:min(len(ids), maxDropped)], func(id string) lease.Command { return fsm.RevokeToken{ID: id, By: "expiry"} }, nil)
	return err
}

// expiredOfTenant returns the IDs of the expired tokens that count toward a tenant's quota.
func expiredOfTenant(tokens iter.Seq[*access.Token], date lease.Date) (ids []string) {
	for x := range tokens {
		if x.Expired(date) && !x.FromSignIn() {
			ids = append(ids, x.ID)
		}
	}
	return ids
}

// firstExpired returns the IDs of up to maxDropped expired tokens. The tokens must be in the order of their expiry.
func firstExpired(tokens iter.Seq[*access.Token], date lease.Date) (ids []string) {
	for x := range tokens {
		if !x.Expired(date) || len(ids) == maxDropped {
			break
		}
		ids = append(ids, x.ID)
	}
	return ids
}
