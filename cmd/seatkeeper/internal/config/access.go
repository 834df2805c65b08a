package config

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/client"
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
	// HideNodeAlarms hides the alarms about nodes from access tokens that are scoped to a tenant.
	HideNodeAlarms bool `yaml:"hide_node_alarms"`
	// PublicAddresses replace the members' addresses in connection strings.
	PublicAddresses []string `yaml:"public_addresses"`
	// SystemCA makes clients verify the certificate of the public addresses with their system's CAs.
	SystemCA bool `yaml:"system_ca"`
}

// maxPublicAddresses keeps connection strings short.
const maxPublicAddresses = 16

// publicHostPorts returns the public addresses in the form host:port.
func (a Access) publicHostPorts() (list []string, err error) {
	if len(a.PublicAddresses) > maxPublicAddresses {
		return nil, fmt.Errorf("has %d addresses, but the limit is %d", len(a.PublicAddresses), maxPublicAddresses)
	}
	for _, address := range a.PublicAddresses {
		if connection.In(address) {
			return nil, errors.New("needs host names or IP addresses, not a connection string")
		}
		hostPort, _, err := client.HostPort(address)
		if err != nil {
			return nil, err
		}
		list = append(list, hostPort)
	}
	return list, nil
}

// ClientSettings returns the section access and the trusted proxies for the API. The config must be valid.
func (c *Config) ClientSettings() auth.ClientSettings {
	networks, _ := auth.ParseNetworks(c.Access.Networks)
	proxies, _ := listener.ParseProxies(c.TrustedProxies)
	public, _ := c.Access.publicHostPorts()
	return auth.ClientSettings{Networks: networks, Proxies: proxies, ShowHolders: c.Access.ShowHolders, LoginDomains: c.OIDC.LoginDomains, TokensPerTenant: c.Access.TokensPerTenant,
		HideNodeAlarms: c.Access.HideNodeAlarms, PublicAddresses: public, SystemCA: c.Access.SystemCA}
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
	if _, err := a.publicHostPorts(); err != nil {
		bad("access.public_addresses", "%v", err)
	}
	if a.SystemCA && len(a.PublicAddresses) == 0 {
		bad("access.system_ca", "needs access.public_addresses with a name that is in the certificate")
	}
	if a.TokensPerTenant < 1 || a.TokensPerTenant > access.MaxTokens {
		bad("access.tokens_per_tenant", "%d is out of range: use 1 to %d", a.TokensPerTenant, access.MaxTokens)
	}
}
