package config

import (
	"strings"
	"testing"
)

func TestIncompleteOrInvalidOIDCConfigIsRejected(t *testing.T) {
	for want, change := range map[string]func(*Config){
		"https://":       func(c *Config) { c.OIDC.Issuer = "http://id.example.com" },
		"oidc.issuer":    func(c *Config) { c.OIDC.Issuer = "" },
		"acl.required":   func(c *Config) { c.ACL.Required = false },
		"oidc.client_id": func(c *Config) { c.OIDC.ClientID = "" },
		"1m to 720h":     func(c *Config) { c.OIDC.ValidFor = "0s" },
		"no user could":  func(c *Config) { c.OIDC.Viewers = nil },
		"oidc.vendors":   func(c *Config) { c.OIDC.VendorClaim = "company" },
		"binds each":     func(c *Config) { c.OIDC.Vendors = []string{"suppliers"} },
		"not a domain":   func(c *Config) { c.OIDC.HostedDomains = []string{"@example.com"} },
		"tenant_claim":   func(c *Config) { c.OIDC.AllTenants = []string{"it"} },
	} {
		c := Default()
		c.Insecure = true
		c.ACL.Required, c.OIDC.Issuer, c.OIDC.ClientID, c.OIDC.Viewers = true, "https://id.example.com", "seats", []string{"staff"}
		change(&c)
		if found := c.Validate(); len(found) != 1 || !strings.Contains(found[0].Message, want) {
			t.Errorf("%v, want one problem with %q", found, want)
		}
	}
}
