package config

import (
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/listener"
)

// Access says what the site allows clients and managers.
type Access struct {
	// Networks has entries of the form NETWORK=TENANT. Callers from these networks need no access token to use seats.
	Networks []string `yaml:"networks"`
	// ShowHolders lets clients list the leases and queue entries of other users.
	ShowHolders bool `yaml:"show_holders"`
	// TokensPerTenant is the number of access tokens up to which managers can create them for one tenant.
	TokensPerTenant int `yaml:"tokens_per_tenant"`
}

// ClientSettings returns the section access and the trusted proxies for the API. The config must be valid.
func (c *Config) ClientSettings() auth.ClientSettings {
	networks, _ := auth.ParseNetworks(c.Access.Networks)
	proxies, _ := listener.ParseProxies(c.TrustedProxies)
	return auth.ClientSettings{Networks: networks, Proxies: proxies, ShowHolders: c.Access.ShowHolders, TokensPerTenant: c.Access.TokensPerTenant}
}

// ProxiesFingerprint returns a short hash of trusted_proxies, or "" if no network is admitted by its address.
func (c *Config) ProxiesFingerprint() string {
	if len(c.Access.Networks) == 0 {
		return ""
	}
	proxies := c.ClientSettings().Proxies
	slices.SortFunc(proxies, netip.Prefix.Compare)
	sum := sha256.Sum256(fmt.Append(nil, slices.Compact(proxies)))
	return fmt.Sprintf("%x", sum[:4])
}

func (a Access) validate(bad func(key, format string, args ...any)) {
	if _, err := auth.ParseNetworks(a.Networks); err != nil {
		bad("access.networks", "%v", err)
	}
	if a.TokensPerTenant < 1 || a.TokensPerTenant > access.MaxTokens {
		bad("access.tokens_per_tenant", "%d is out of range: use 1 to %d", a.TokensPerTenant, access.MaxTokens)
	}
}
