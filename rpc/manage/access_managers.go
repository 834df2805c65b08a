package manage

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/lease/names"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
)

// This file limits the calls about access tokens to the tokens that the caller manages.

// manages reports whether the caller may create, list and revoke a token. Without authentication, everyone may.
func manages(caller auth.Caller, x *access.Token) bool {
	return caller.Token == nil || caller.Token.Manages(x)
}

// usersWithoutTenant counts the users who have a valid access token without a tenant that the caller does not manage.
func usersWithoutTenant(caller auth.Caller, table *access.Table, today lease.Date) uint32 {
	users := map[string]bool{}
	for x := range table.OfTenant("") {
		if x.User != "" && !x.Expired(today) && !manages(caller, x) {
			users[names.Fold(x.User)] = true
		}
	}
	return uint32(len(users))
}

func isManager(caller auth.Caller) bool {
	return caller.Token != nil && caller.Token.Role == access.Manager
}

// checkNewToken returns an error unless the caller may create the token.
func checkNewToken(caller auth.Caller, x *access.Token) error {
	switch {
	case x.Role == access.Manager && x.User != "":
		return apierror.Invalid("an access token with the role manager cannot be scoped to a user, because it can create tokens for every user; name the person in the description")
	case !isManager(caller):
		return nil
	case !slices.Contains(caller.Token.ManagedRoles(), x.Role):
		return apierror.Forbidden(fmt.Sprintf("this manager cannot create an access token with the role %s; it can create the roles %v", x.Role, caller.Token.ManagedRoles()))
	case !manages(caller, x):
		return apierror.Forbidden("an access token that a manager creates needs a tenant; name one with --tenant or the field tenant")
	case x.FromSignIn():
		return apierror.Invalid("that description is reserved for single sign-on; choose another one")
	}
	return nil
}

// checkQuota returns an error if a manager may create no more access tokens for the new token's tenant.
func (h *accessService) checkQuota(x *access.Token) error {
	table, _ := h.s.cfg.Node.Access()
	count := 0
	for other := range table.OfTenant(x.Tenant) {
		if other.ID != x.ID && !other.FromSignIn() { // the same ID means a retry
			count++
		}
	}
	if quota := cmp.Or(h.s.cfg.Settings().TokensPerTenant, auth.DefaultTokensPerTenant); count >= quota {
		return apierror.Forbidden(fmt.Sprintf("tenant %s has %d access tokens, and managers can create them only up to %d; "+
			"revoke those that are unused, or ask an admin to raise access.tokens_per_tenant", x.Tenant, count, quota))
	}
	return nil
}

// currentTokens returns all access tokens after a linearizable read, which ensures that the table is current.
func (h *accessService) currentTokens(ctx context.Context) (*access.Table, lease.Date, error) {
	if _, err := h.s.cfg.Node.Read(ctx, func(*lease.Ledger) {}); err != nil {
		return nil, 0, err
	}
	table, today := h.s.cfg.Node.Access()
	return table, today, nil
}
