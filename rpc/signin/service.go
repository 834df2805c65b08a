package signin

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/url"
	"slices"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/hashicorp/go-hclog"
	"golang.org/x/oauth2"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/lease/names"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// maxPerPerson limits how many SSO sign-ins one user can have at once. The limit allows a user to sign in to each
	// node from a few browsers. If a user exceeds the limit, the user's oldest access token is revoked.
	maxPerPerson = 16
	// Each SSO sign-in creates an access token. maxSignedIn limits these tokens to half of the cluster's maximum number
	// of access tokens, so that admins can always create more.
	maxSignedIn = 5000
	// maxSignedInForClients is the lower limit at which clients are refused, so that they cannot lock out administrators.
	maxSignedInForClients = 4500
	// maxRevocations limits how many old access tokens one sign-in revokes, because each revocation writes a Raft log
	// entry. Each sign-in adds one token and can remove several, so expired tokens do not pile up.
	maxRevocations = 4
)

// Node is the part of a cluster node that sign-in uses. rpc.Node documents its methods.
type Node interface {
	Access() (*access.Table, lease.Date)
	Read(ctx context.Context, fn func(*lease.Ledger)) (fsm.Status, error)
	Propose(ctx context.Context, cmd lease.Command) (cluster.Applied, error)
}

// Service implements the SignIn service.
type Service struct {
	pb.UnimplementedSignInServer
	provider *provider
	node     Node
	callerOf func(context.Context) auth.Caller
	log      hclog.Logger
}

// New creates the service. The callback returns the caller of a request.
func New(cfg Config, node Node, callerOf func(context.Context) auth.Caller, log hclog.Logger) *Service {
	return &Service{provider: newProvider(cfg), node: node, callerOf: callerOf, log: log}
}

func (s *Service) SignInOptions(context.Context, *pb.SignInOptionsRequest) (*pb.SignInOptionsResponse, error) {
	issuer, err := url.Parse(s.provider.Issuer)
	if err != nil {
		return nil, err
	}
	return &pb.SignInOptionsResponse{Provider: issuer.Hostname()}, nil
}

func (s *Service) SignInStart(ctx context.Context, r *pb.SignInStartRequest) (*pb.SignInStartResponse, error) {
	ctx, cancel := s.provider.callContext(ctx)
	defer cancel()
	flow, err := s.provider.flow(ctx, r.GetRedirectUri())
	if err != nil {
		return nil, s.failure(ctx, err)
	}
	answer := &pb.SignInStartResponse{State: rand.Text(), Verifier: oauth2.GenerateVerifier()}
	answer.Url = flow.AuthCodeURL(answer.State, oauth2.S256ChallengeOption(answer.Verifier), oidc.Nonce(nonceOf(answer.Verifier)))
	return answer, nil
}

func (s *Service) SignInFinish(ctx context.Context, r *pb.SignInFinishRequest) (*pb.SignInFinishResponse, error) {
	if r.GetCode() == "" || r.GetVerifier() == "" {
		return nil, apierror.Invalid("code or verifier is missing; call /v1/signin/start first")
	}
	// An authorization code works only once, so redeem it only on the leader, which can create the access token.
	if _, err := s.node.Read(ctx, func(*lease.Ledger) {}); err != nil {
		return nil, err
	}
	person, err := s.provider.redeem(ctx, r.GetRedirectUri(), r.GetCode(), r.GetVerifier())
	if err != nil {
		return nil, s.failure(ctx, err)
	}
	token, err := s.provider.mapClaims(person)
	if err != nil {
		s.log.Warn("denied a sign-in because of the user's claims", "error", err, "roles_claim", person.values(s.provider.RolesClaim))
		return nil, apierror.Forbidden(err.Error())
	}
	secret, err := s.issue(ctx, token, fmt.Sprintf("oidc:%.255s(%s)", person["sub"], token.User))
	if err != nil {
		return nil, err
	}
	return &pb.SignInFinishResponse{Secret: secret}, nil
}

// failure logs an error from the identity provider and returns a generic refusal. The details are withheld because the
// caller is not authenticated.
func (s *Service) failure(ctx context.Context, err error) error {
	if _, ours := errors.AsType[*lease.Refusal](err); ours {
		return err
	}
	s.log.Warn("a sign-in failed", "from", s.callerOf(ctx).IP, "error", fmt.Sprintf("%.500s", err))
	return apierror.BadToken("sign-in failed: the identity provider is unreachable or did not confirm it; try again, or see the node's log for the cause")
}

// issue creates the access token for a signed-in user, and revokes a few tokens that are no longer needed.
func (s *Service) issue(ctx context.Context, token access.Token, by string) (secret string, err error) {
	table, now := s.node.Access()
	var signedIn []access.Token
	for x := range table.Expiring() {
		if x.FromSignIn() {
			signedIn = append(signedIn, *x)
		}
	}
	slices.SortFunc(signedIn, func(a, b access.Token) int { return access.CompareAges(&a, &b) })
	var settled lease.Date // a token that has expired only because of wrong clocks becomes valid again
	if _, err := s.node.Read(ctx, func(ld *lease.Ledger) { settled = ld.SettledDate() }); err != nil {
		return "", err
	}
	obsolete := tokensToRevoke(signedIn, token, settled)
	active := slices.DeleteFunc(signedIn, func(x access.Token) bool { return x.Expired(settled) || slices.Contains(obsolete, x.ID) })
	limit := maxSignedIn
	if token.Role == access.Client {
		limit = maxSignedInForClients
	}
	if len(active) >= limit {
		return "", apierror.Overloaded(fmt.Sprintf("the cluster has reached its limit of %d active sign-ins; try again later", limit))
	}
	for _, id := range obsolete {
		// Ignore a refused revocation, because it means that a concurrent sign-in has already revoked the token.
		if _, err := s.node.Propose(ctx, fsm.RevokeToken{ID: id, By: "oidc"}); err != nil {
			return "", err
		}
	}
	secret = auth.Mint(&token)
	token.Description = access.SignInDescription
	token.Creator = token.User
	token.Expires = now + lease.Date(s.provider.ValidFor.Milliseconds())
	return secret, s.replicate(ctx, fsm.CreateToken{Token: token, By: by})
}

// tokensToRevoke selects the access tokens to revoke during a sign-in. If the new token would put the user over
// maxPerPerson, the user's oldest tokens are selected first. Expired tokens of any user are selected next. The given
// list must be ordered oldest first.
func tokensToRevoke(signedIn []access.Token, next access.Token, now lease.Date) []string {
	var own, expired []string
	for _, t := range signedIn {
		if t.Expired(now) {
			expired = append(expired, t.ID)
		} else if names.VerifiedUser(t.User).Matches(names.VerifiedUser(next.User)) && t.Tenant == next.Tenant {
			own = append(own, t.ID)
		}
	}
	obsolete := append(own[:max(0, len(own)+1-maxPerPerson)], expired...)
	return obsolete[:min(len(obsolete), maxRevocations)]
}

func (s *Service) SignOut(ctx context.Context, _ *pb.SignOutRequest) (*pb.SignOutResponse, error) {
	if who := s.callerOf(ctx); who.Token != nil && who.Token.FromSignIn() {
		if err := s.replicate(ctx, fsm.RevokeToken{ID: who.Token.ID, By: who.Name}); err != nil {
			return nil, err
		}
	}
	return &pb.SignOutResponse{}, nil
}

func (s *Service) replicate(ctx context.Context, cmd lease.Command) error {
	applied, err := s.node.Propose(ctx, cmd)
	if err == nil && applied.Reply.Refusal != nil {
		return applied.Reply.Refusal
	}
	return err
}
