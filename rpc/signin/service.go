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
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// description marks the tokens that a sign-in made. It is stored, and never changes.
const description = "signed in by OpenID Connect"

const (
	// maxPerPerson is enough for a few browsers on each node; one more sign-in ends the oldest.
	maxPerPerson = 16
	// maxSignedIn leaves half of the table to the tokens that admins make.
	maxSignedIn = 5000
	// maxSwept bounds the log entries of one sign-in. It removes more tokens than it adds.
	maxSwept = 4
)

// Node is what signing in needs of a cluster node; see rpc.Node.
type Node interface {
	Access() (*access.Table, lease.Calendar)
	Read(ctx context.Context, fn func(*lease.Book)) (fsm.Status, error)
	Propose(ctx context.Context, cmd lease.Command) (cluster.Applied, error)
}

// Service serves SignIn.
type Service struct {
	pb.UnimplementedSignInServer
	provider *provider
	node     Node
	callerOf func(context.Context) auth.Caller
	log      hclog.Logger
}

// New makes the service; callerOf says who makes a call.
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
	answer := &pb.SignInStartResponse{State: rand.Text(), Verifier: oauth2.GenerateVerifier()}
	err := s.provider.use(ctx, r.GetRedirectUri(), func(_ context.Context, flow *oauth2.Config) error {
		answer.Url = flow.AuthCodeURL(answer.State, oauth2.S256ChallengeOption(answer.Verifier), oidc.Nonce(nonceOf(answer.Verifier)))
		return nil
	})
	if err != nil {
		return nil, s.failure(ctx, err)
	}
	return answer, nil
}

func (s *Service) SignInFinish(ctx context.Context, r *pb.SignInFinishRequest) (*pb.SignInFinishResponse, error) {
	if r.GetCode() == "" || r.GetVerifier() == "" {
		return nil, apierror.Invalid("code or verifier is missing: begin with /v1/signin/start")
	}
	// A code works once, so only the node that can make the token may spend it.
	if _, err := s.node.Read(ctx, func(*lease.Book) {}); err != nil {
		return nil, err
	}
	var person claims
	err := s.provider.use(ctx, r.GetRedirectUri(), func(ctx context.Context, flow *oauth2.Config) (err error) {
		person, err = s.provider.redeem(ctx, flow, r.GetCode(), r.GetVerifier())
		return err
	})
	if err != nil {
		return nil, s.failure(ctx, err)
	}
	token, err := s.provider.judge(person)
	if err != nil {
		s.log.Warn("a person was not let in", "error", err, "roles_claim", person.values(s.provider.RolesClaim))
		return nil, apierror.Forbidden(err.Error())
	}
	secret, err := s.issue(ctx, token, fmt.Sprintf("oidc:%.255s(%s)", person["sub"], token.User))
	if err != nil {
		return nil, err
	}
	return &pb.SignInFinishResponse{Secret: secret}, nil
}

// failure keeps what the provider said in the log: the caller may be anybody.
func (s *Service) failure(ctx context.Context, err error) error {
	if _, ours := errors.AsType[*lease.Refusal](err); ours {
		return err
	}
	s.log.Warn("a sign-in failed", "from", s.callerOf(ctx).IP, "error", fmt.Sprintf("%.500s", err))
	return apierror.BadToken("the provider was not reached or did not confirm the sign-in: try again; the node's log has the cause")
}

// issue makes the token of a person, and removes some that are no longer needed.
func (s *Service) issue(ctx context.Context, token access.Token, by string) (secret string, err error) {
	table, now := s.node.Access()
	signedIn := slices.DeleteFunc(table.List(), func(t access.Token) bool { return t.Description != description })
	spent := spentTokens(signedIn, token, now)
	if len(signedIn)-len(spent) >= maxSignedIn {
		return "", apierror.Overloaded(fmt.Sprintf("there are %d sign-ins, the most that a cluster keeps: try again later", maxSignedIn))
	}
	for _, id := range spent {
		// A refusal means that another sign-in was quicker.
		if _, err := s.node.Propose(ctx, fsm.RevokeToken{ID: id, By: "oidc"}); err != nil {
			return "", err
		}
	}
	secret = auth.Mint(&token)
	token.Description, token.Expires = description, now+lease.Calendar(s.provider.ValidFor.Milliseconds())
	return secret, s.replicate(ctx, fsm.CreateToken{Token: token, By: by})
}

// spentTokens picks, of sign-ins listed oldest first, those that next displaces and expired ones.
func spentTokens(signedIn []access.Token, next access.Token, now lease.Calendar) []string {
	var own, expired []string
	for _, t := range signedIn {
		if t.Expired(now) {
			expired = append(expired, t.ID)
		} else if t.User == next.User && t.Tenant == next.Tenant {
			own = append(own, t.ID)
		}
	}
	spent := append(own[:max(0, len(own)+1-maxPerPerson)], expired...)
	return spent[:min(len(spent), maxSwept)]
}

func (s *Service) SignOut(ctx context.Context, _ *pb.SignOutRequest) (*pb.SignOutResponse, error) {
	if who := s.callerOf(ctx); who.Token != nil && who.Token.Description == description {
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
