package auth

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	"github.com/seatkeeper/seatkeeper/rpc/listener"
)

// MaxNetworks limits the entries of a list of networks. Each call without an access token is compared with all of them.
const MaxNetworks = 1024

// Networks lists the networks whose callers get the role client without an access token. Smaller networks come first.
type Networks []network

type network struct {
	prefix netip.Prefix
	// token stands in for the access token of the network's callers. It has no ID and no user.
	token *access.Token
}

// ParseNetworks parses entries of the form NETWORK=TENANT.
func ParseNetworks(entries []string) (Networks, error) {
	if len(entries) > MaxNetworks {
		return nil, fmt.Errorf("%d entries exceed the limit of %d: combine them into larger networks", len(entries), MaxNetworks)
	}
	var list Networks
	for _, entry := range entries {
		address, tenant, _ := strings.Cut(entry, "=")
		prefix, err := listener.ParseNetwork(address)
		if err != nil {
			return nil, err
		}
		if tenant == "" {
			return nil, fmt.Errorf("%.60q names no tenant: use a form such as %s=default", entry, prefix)
		}
		if decode.CheckName("tenant", tenant) != nil || strings.TrimSpace(tenant) != tenant {
			return nil, fmt.Errorf("%.60q is not a valid tenant name", tenant)
		}
		if slices.ContainsFunc(list, func(n network) bool { return n.prefix == prefix }) {
			return nil, fmt.Errorf("%s is listed twice: give each network one tenant", prefix)
		}
		list = append(list, network{prefix, &access.Token{Role: access.Client, Tenant: tenant}})
	}
	slices.SortFunc(list, func(a, b network) int { return b.prefix.Bits() - a.prefix.Bits() })
	return list, nil
}

// tokenFor returns the stand-in token of the smallest network that contains an address, or nil if there is none.
func (list Networks) tokenFor(ip string) *access.Token {
	address, err := netip.ParseAddr(ip)
	if err != nil {
		return nil
	}
	for _, n := range list {
		if n.prefix.Contains(address) {
			return n.token
		}
	}
	return nil
}

// networkToken returns the stand-in token for a call without an access token, or nil if its network does not admit it.
func (a *Authenticator) networkToken(ip string, r Rule, req any) *access.Token {
	token := a.ClientSettings().Networks.tokenFor(ip)
	if token != nil && (r.Keeps || r.Releases) && a.CheckSessions(Caller{Token: token}, req) != nil {
		return nil // another tenant's session may still be exempt from authentication
	}
	return token
}

// RecheckCheckout is like Recheck, but also accepts a caller whose network still admits it for the given tenant.
func (a *Authenticator) RecheckCheckout(ctx context.Context, tenant string) error {
	if !hasAuthorization(ctx) {
		if token := a.ClientSettings().Networks.tokenFor(a.CallerAt(ctx).IP); token != nil && token.Tenant == tenant {
			return nil
		}
	}
	return a.Recheck(ctx)
}

// byNetwork reports whether a token stands in for the callers of a network.
func byNetwork(t *access.Token) bool { return t != nil && t.ID == "" }
