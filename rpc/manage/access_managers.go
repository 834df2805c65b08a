package manage

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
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
			users[x.User] = true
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

// checkRevocable returns an error unless the caller may revoke the token with the given ID. A token that the caller may
// not list gets the same refusal as one that does not exist.
func (h *accessService) checkRevocable(ctx context.Context, id, tenant string) error {
	caller := auth.CallerOf(ctx)
	if !isManager(caller) && tenant == "" {
		return nil
	}
	table, _, err := h.currentTokens(ctx)
	if err != nil {
		return err
	}
	if x := table.Find(id); x == nil || !manages(caller, x) || tenant != "" && x.Tenant != tenant {
		return access.UnknownToken(id)
	}
	return nil
}

// revokeSeveral revokes all access tokens of a tenant, or those with which a user can act in it. The latter include the
// user's tokens without a tenant.
func (h *accessService) revokeSeveral(ctx context.Context, r *pb.TokenRevokeRequest) (*pb.TokenRevokeResponse, error) {
	tenant, err := decode.Tenant(r)
	if err != nil {
		return nil, err
	}
	answer := &pb.TokenRevokeResponse{}
	for again := true; again; {
		if again, err = h.revokeListed(ctx, r, tenant, answer); err != nil {
			return nil, err
		}
	}
	if user := r.GetUser(); user != "" {
		h.noteWhatRemains(tenant, user, answer)
	}
	return answer, nil
}

// noteWhatRemains says what a user keeps after the revocation. Everybody who may revoke tokens may read the policy.
func (h *accessService) noteWhatRemains(tenant, user string, answer *pb.TokenRevokeResponse) {
	var policy lease.Policy
	h.s.cfg.Node.ReadStale(func(ld *lease.Ledger) { policy = ld.Policy(tenant) })
	if mentions := policy.Mentions(user); mentions != "" {
		answer.PolicyNote = new(fmt.Sprintf("The policy still names %s in %s. Remove the name there to free any place or reserved seat.", user, mentions))
	}
	if slices.ContainsFunc(answer.Revoked, func(t *pb.AccessToken) bool { return t.Description == access.SignInDescription }) {
		answer.SignInNote = new(fmt.Sprintf("%s can sign in again until you remove the person at the identity provider. "+
			"Programs that use a shared connection string keep running, and can still start.", user))
	}
}

// revokeListed lists the access tokens once, and revokes those that the request covers. It returns true if one of them
// could have created others in the meantime.
func (h *accessService) revokeListed(ctx context.Context, r *pb.TokenRevokeRequest, tenant string, answer *pb.TokenRevokeResponse) (again bool, err error) {
	h.s.creatingTokens.Lock() // waits for the tokens that are being committed
	table, today, err := h.currentTokens(ctx)
	h.s.creatingTokens.Unlock()
	if err != nil {
		return false, err
	}
	caller := auth.CallerOf(ctx)
	answer.Remaining = 0
	tokens := tokensOf(table, tenant, !r.GetAll())
	slices.SortFunc(tokens, access.CompareAges) // a manager goes before the tokens that it has created
	// The cluster keeps its last admin token. That must be the newest, so admin tokens are revoked one at a time.
	batches := [][]*access.Token{nil}
	for _, x := range tokens {
		if x.User != r.GetUser() && !r.GetAll() {
			continue
		}
		if !manages(caller, x) {
			if !x.Expired(today) {
				answer.Remaining++
			}
			continue
		}
		again = again || len(x.ManagedRoles()) > 0
		if x.Role == access.Admin && x.Tenant == "" {
			batches = append(batches, []*access.Token{x})
		} else {
			batches[0] = append(batches[0], x)
		}
	}

	for _, batch := range batches {
		revoked, err := removeAll(ctx, h.s, batch, func(x *access.Token) lease.Command { return fsm.RevokeToken{ID: x.ID, By: caller.Name} })
		if err != nil {
			return false, err
		}
		for _, x := range revoked {
			answer.Revoked = append(answer.Revoked, tokenPB(*x, today))
		}
	}
	return again, nil
}
