package signin

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/seatkeeper/seatkeeper/rpc/apierror"
)

const (
	// providerTimeout limits the calls to the identity provider for one sign-in, including the wait in the queue. The
	// timeout is shorter than the request timeout, so that there is time left to create the access token.
	providerTimeout = 8 * time.Second
	// maxAnswer limits the size of a response from the provider. The limit is enough for a user who is in thousands of
	// groups.
	maxAnswer = 1 << 20
)

// Config describes this cluster's registration with an identity provider. If Issuer is empty, SSO is disabled.
type Config struct {
	Issuer, ClientID, ClientSecret string
	// Roots are the CAs that verify the provider's certificate. If Roots is nil, the system's CAs are used.
	Roots *x509.CertPool
	// Scopes lists the OAuth scopes to request in addition to "openid".
	Scopes []string
	// ValidFor is how long a sign-in lasts.
	ValidFor time.Duration
	Rules
}

// provider is the client for the identity provider. OpenID Connect discovery is delayed until the first sign-in, so
// that a node can start while the provider is down.
type provider struct {
	Config
	client     *http.Client
	queue      *queue
	discovered atomic.Pointer[oidc.Provider]
}

func newProvider(cfg Config) *provider {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.TLSClientConfig = &tls.Config{RootCAs: cfg.Roots}
	return &provider{Config: cfg, queue: newQueue(),
		client: &http.Client{Transport: boundedAnswers{transport}, Timeout: providerTimeout}}
}

type boundedAnswers struct{ *http.Transport }

func (b boundedAnswers) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := b.Transport.RoundTrip(r)
	if err == nil {
		answer.Body = http.MaxBytesReader(nil, answer.Body, maxAnswer)
	}
	return answer, err
}

// flow returns the OAuth 2.0 configuration for a sign-in that has the given redirect URL. It calls the provider only
// until discovery has succeeded once.
func (p *provider) flow(ctx context.Context, redirect string) (*oauth2.Config, error) {
	if p.Issuer == "" {
		return nil, apierror.Invalid("single sign-on is not configured; set oidc.issuer on all nodes, or use an access token")
	}
	u, err := url.Parse(redirect)
	isWebURL := err == nil && (u.Scheme == "https" || u.Scheme == "http")
	if !isWebURL || u.Host == "" {
		return nil, apierror.Invalid("redirect_uri must be the URL of the dashboard, such as https://node-1:7800/ui/")
	}
	if p.discovered.Load() == nil {
		if err := p.discover(ctx); err != nil {
			return nil, err
		}
	}
	scopes := slices.Compact(slices.Sorted(slices.Values(append([]string{oidc.ScopeOpenID}, p.Scopes...))))
	return &oauth2.Config{ClientID: p.ClientID, ClientSecret: p.ClientSecret, Endpoint: p.discovered.Load().Endpoint(), RedirectURL: redirect, Scopes: scopes}, nil
}

func (p *provider) discover(ctx context.Context) error {
	leave, err := p.queue.enter(ctx)
	if err != nil {
		return err
	}
	defer leave()
	if p.discovered.Load() != nil { // another sign-in completed discovery while this one waited
		return nil
	}
	found, err := oidc.NewProvider(ctx, p.Issuer)
	if err != nil {
		return fmt.Errorf("discovery: %w", err)
	}
	p.discovered.Store(found)
	return nil
}

// callContext returns the context for the calls to the provider that one request makes.
func (p *provider) callContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(oidc.ClientContext(ctx, p.client), providerTimeout)
}

// nonceOf derives the nonce from the PKCE verifier. The derived nonce binds the ID token to the browser that started
// the sign-in, even if the provider ignores PKCE.
func nonceOf(verifier string) string {
	sum := sha256.Sum256([]byte("nonce " + verifier))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// redeem exchanges an authorization code for verified claims.
func (p *provider) redeem(ctx context.Context, redirect, code, verifier string) (claims, error) {
	ctx, cancel := p.callContext(ctx)
	defer cancel()
	flow, err := p.flow(ctx, redirect)
	if err != nil {
		return nil, err
	}
	leave, err := p.queue.enter(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	granted, err := flow.Exchange(ctx, code, oauth2.VerifierOption(verifier))
	if err != nil {
		return nil, err
	}
	found := p.discovered.Load()
	raw, _ := granted.Extra("id_token").(string)
	id, err := found.Verifier(&oidc.Config{ClientID: p.ClientID}).Verify(ctx, raw)
	if err != nil {
		return nil, err
	}
	signed, err := readClaims(id)
	switch party, named := signed["azp"]; {
	case err != nil:
		return nil, err
	case id.Nonce != nonceOf(verifier):
		return nil, errors.New("the ID token belongs to a different sign-in (its nonce does not match)")
	case named && party != p.ClientID:
		return nil, errors.New("the ID token was issued to another client")
	case id.Subject == "":
		return nil, errors.New("the ID token has no subject")
	case !p.lacksAny(signed) || found.UserInfoEndpoint() == "":
		return signed, nil
	}
	info, err := found.UserInfo(ctx, oauth2.StaticTokenSource(granted))
	if err != nil {
		return nil, fmt.Errorf("user info: %w", err)
	}
	if info.Subject != id.Subject {
		return nil, errors.New("the user info is for a different user than the ID token")
	}
	all, err := readClaims(info)
	if err == nil {
		maps.Copy(all, signed)
	}
	return all, err
}
