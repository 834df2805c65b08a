package manage

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/lease/names"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/changes"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// This file revokes access tokens, and previews that.

func (h *accessService) TokenRevoke(ctx context.Context, r *pb.TokenRevokeRequest) (*pb.TokenRevokeResponse, error) {
	if err := checkRevocation(r); err != nil {
		return nil, err
	}
	if r.GetId() == "" {
		return h.revokeSeveral(ctx, r)
	}
	tokens, _, _, err := h.revocable(ctx, r)
	if err != nil {
		return nil, err
	}
	answer := &pb.TokenRevokeResponse{Preview: compareTokens(tokens)}
	h.noteWhatRemains(ctx, r, tokens, answer)
	_, err = h.s.cfg.Replicate(ctx, fsm.RevokeToken{ID: r.GetId(), By: auth.CallerOf(ctx).Name})
	return answer, err
}

func (h *accessService) TokenRevokeCheck(ctx context.Context, r *pb.TokenRevokeRequest) (*pb.TokenRevokeResponse, error) {
	if err := checkRevocation(r); err != nil {
		return nil, err
	}
	tokens, remaining, today, err := h.revocable(ctx, r)
	if err != nil {
		return nil, err
	}
	answer := &pb.TokenRevokeResponse{Remaining: remaining, Preview: compareTokens(tokens)}
	table, _ := h.s.cfg.Node.Access()
	scopes := map[[2]string]bool{} // tenant and user
	for _, x := range tokens {
		var refusal *lease.Refusal
		if table, refusal = table.Revoke(x.ID, today); refusal != nil {
			return nil, refusal
		}
		answer.Revoked = append(answer.Revoked, tokenPB(*x, today))
		if auth.Rules[pb.Seats_Renew_FullMethodName].Allows(x.Role) && !x.Expired(today) {
			scopes[[2]string{x.Tenant, x.User}] = true
		}
	}
	h.noteWhatRemains(ctx, r, tokens, answer)

	// A session does not record its access token, so the preview lists all programs that could be using one of these.
	var view *lease.View
	h.s.cfg.Node.ReadStale(func(ld *lease.Ledger) { view = fsm.Freeze(ld) })
	affected := newImpacts(ctx)
	if len(scopes) > 0 {
		for e := range view.Programs {
			user := e.Principal.User
			if scopes[[2]string{e.Tenant, user}] || scopes[[2]string{e.Tenant, ""}] || scopes[[2]string{"", user}] || scopes[[2]string{}] {
				affected.add(mayLose, e)
			}
		}
	}
	answer.Preview.Impacts = affected.list()
	return answer, nil
}

func checkRevocation(r *pb.TokenRevokeRequest) error {
	switch {
	case r.GetUser() != "" && r.GetId() != "":
		return apierror.Invalid("send id or user, not both")
	case r.GetAll() && (r.GetUser() != "" || r.GetId() != "" || r.GetTenant() == ""):
		return apierror.Invalid("all needs a tenant, and cannot be combined with id or user")
	case r.GetUser() != "" || r.GetAll():
		_, err := decode.Tenant(r)
		return err
	case r.GetId() == "":
		return apierror.Invalid("id is missing; run `seatkeeper token list` to see the token IDs")
	case len(r.GetId()) > 2*access.IDBytes: // the caller may have sent the secret by mistake, which no message may repeat
		return apierror.Invalid("id is too long; send the access token's short ID, not the token itself")
	}
	return nil
}

func compareTokens(revoked []*access.Token) *pb.ChangePreview {
	var statements []string
	for _, x := range revoked {
		statements = append(statements, changes.TokenStatement(x))
	}
	return compare(statements, nil)
}

// revocable returns the tokens that a valid request covers, oldest first, and counts the valid ones among them that the
// caller may not revoke. A token that the caller may not list gets the same refusal as an ID that does not exist. The
// tokens of a user include those without a tenant.
func (h *accessService) revocable(ctx context.Context, r *pb.TokenRevokeRequest) (tokens []*access.Token, remaining uint32, today lease.Date, err error) {
	table, today, err := h.currentTokens(ctx)
	if err != nil {
		return nil, 0, 0, err
	}
	caller := auth.CallerOf(ctx)
	if id := r.GetId(); id != "" {
		x := table.Find(id)
		if x == nil || isManager(caller) && !manages(caller, x) || r.GetTenant() != "" && x.Tenant != r.GetTenant() {
			return nil, 0, 0, access.UnknownToken(id)
		}
		return []*access.Token{x}, 0, today, nil
	}

	for _, x := range tokensOf(table, cmp.Or(r.GetTenant(), lease.DefaultTenant), !r.GetAll()) {
		switch {
		case !r.GetAll() && !names.VerifiedUser(x.User).Matches(names.VerifiedUser(r.GetUser())):
		case manages(caller, x):
			tokens = append(tokens, x)
		case !x.Expired(today):
			remaining++
		}
	}
	slices.SortFunc(tokens, access.CompareAges) // a manager goes before the tokens that it has created
	return tokens, remaining, today, nil
}

// revokeSeveral revokes all access tokens of a tenant or a user. It lists them again if one of them could have created
// others in the meantime.
func (h *accessService) revokeSeveral(ctx context.Context, r *pb.TokenRevokeRequest) (*pb.TokenRevokeResponse, error) {
	answer := &pb.TokenRevokeResponse{}
	var all []*access.Token
	for again := true; again; {
		h.s.creatingTokens.Lock() // waits for the tokens that are being committed
		tokens, remaining, today, err := h.revocable(ctx, r)
		h.s.creatingTokens.Unlock()
		if err != nil {
			return nil, err
		}
		answer.Remaining = remaining
		again = slices.ContainsFunc(tokens, func(x *access.Token) bool { return len(x.ManagedRoles()) > 0 })

		revoked, err := h.revokeAll(ctx, tokens)
		if err != nil {
			return nil, err
		}
		for _, x := range revoked {
			answer.Revoked = append(answer.Revoked, tokenPB(*x, today))
		}
		all = append(all, revoked...)
	}
	answer.Preview = compareTokens(all)
	h.noteWhatRemains(ctx, r, all, answer)
	return answer, nil
}

// revokeAll returns the tokens that it has revoked. The cluster keeps its last admin token. That must be the newest, so
// admin tokens are revoked one at a time.
func (h *accessService) revokeAll(ctx context.Context, tokens []*access.Token) (all []*access.Token, err error) {
	batches := [][]*access.Token{nil, nil} // a tenant's manager sees only the record of the first
	for _, x := range tokens {
		switch {
		case x.Tenant != "":
			batches[0] = append(batches[0], x)
		case x.Role != access.Admin:
			batches[1] = append(batches[1], x)
		default:
			batches = append(batches, []*access.Token{x})
		}
	}

	by := auth.CallerOf(ctx).Name
	for _, batch := range batches {
		revoked, err := removeAll(ctx, h.s, batch, func(x *access.Token) lease.Command { return fsm.RevokeToken{ID: x.ID, By: by} }, changes.OfRevokedTokens)
		if err != nil {
			return nil, err
		}
		all = append(all, revoked...)
	}
	return all, nil
}

// createdNote names the valid access tokens that were created with the revoked ones.
func createdNote(caller auth.Caller, table *access.Table, today lease.Date, revoked []*access.Token) *string {
	creators := map[string]bool{}
	for _, x := range revoked {
		if len(x.ManagedRoles()) > 0 {
			creators[x.ID] = true
		}
	}
	if len(creators) == 0 {
		return nil
	}

	created := map[string]bool{}
	for x := range table.All() {
		if creators[x.CreatorID] && !x.Expired(today) && manages(caller, x) {
			created[x.ID] = true
		}
	}
	for _, x := range revoked {
		delete(created, x.ID)
	}
	if len(created) == 0 {
		return nil
	}
	return new(fmt.Sprintf("These access tokens were created with a revoked one, and stay valid: %s.", listInNote(slices.Sorted(maps.Keys(created)))))
}

// noteWhatRemains says what the revocation does not end. Everybody who may revoke tokens may read the policy.
func (h *accessService) noteWhatRemains(ctx context.Context, r *pb.TokenRevokeRequest, revoked []*access.Token, answer *pb.TokenRevokeResponse) {
	table, today := h.s.cfg.Node.Access()
	answer.CreatedNote = createdNote(auth.CallerOf(ctx), table, today, revoked)
	tenant, user := r.GetTenant(), r.GetUser()
	if user == "" {
		return
	}

	var namesakes []string
	for _, x := range tokensOf(table, cmp.Or(tenant, lease.DefaultTenant), true) {
		own, selected := names.VerifiedUser(x.User), names.VerifiedUser(user)
		if own.MatchesInAnyDomain(selected) && !own.Matches(selected) && !x.Expired(today) && manages(auth.CallerOf(ctx), x) {
			namesakes = append(namesakes, x.User)
		}
	}
	answer.NamesakeNote = namesakeNote("access tokens", namesakes)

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
