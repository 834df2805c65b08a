package config

import (
	"cmp"
	"reflect"
	"strings"

	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// This file replaces a connection string with the client settings that it holds, so that no other code sees the string.

// Trust returns the CAs that the connection string names, if the settings came from one.
func (c Client) Trust() connection.Trust {
	if c.From == nil {
		return connection.Trust{}
	}
	return c.From.Trust
}

// TokenInString reports whether the access token is that of the connection string, and not a separate setting.
func (c Client) TokenInString() bool {
	return c.From != nil && c.Token != "" && c.Token == c.From.Token
}

// TokenAdvice returns the end of the message about a missing or refused access token.
func (c Client) TokenAdvice() string {
	origin := connection.TokenOrigin(c.TokenOrigin)
	switch vendor := connection.VendorOf(c.SavedIn); {
	case c.Token == "" && vendor == "":
		return "; set " + client.EnvToken
	case c.Token != "" && !c.TokenInString():
		return origin
	case c.SavedIn == "":
		return origin + connection.AskForNewString
	case vendor != "":
		return origin + connection.AskForNewString + ", and run `seatkeeper connect --vendor " + vendor + "`"
	}
	return origin + connection.AskForNewString + ", and run `seatkeeper connect`"
}

// NoteTokenOrigin sets Client.TokenOrigin, once all sources of settings have been applied.
func (l *Loaded) NoteTokenOrigin(env connection.Lookup) {
	origin, isVariable := strings.CutPrefix(l.Origin["client.token"], "env ")
	if isVariable && origin == client.EnvTokenFile {
		file, _ := env(origin)
		origin += "=" + file
	}
	if l.ignoresToken {
		origin = l.Client.SavedIn + ", because your own token applies only if you also set " + client.EnvAddr
	}
	if origin != "flag" && l.Client.Token != "" {
		l.Client.TokenOrigin = origin
	}
}

// Addresses returns the addresses for the SDK. They include the CA's fingerprints, but no access token.
func (c Client) Addresses() []string {
	list := SplitList(c.Addr)
	if trust := c.Trust(); trust.Pinned() {
		return []string{connection.String{Addresses: list, Trust: trust}.Encode()}
	}
	return list
}

// With returns the settings with those of a connection string.
func (c Client) With(s connection.String) Client {
	c.From = &s
	c.Addr = c.addrOf(s)
	c.Token = cmp.Or(s.Token, c.Token)
	c.Tenant = cmp.Or(s.Tenant, c.Tenant)
	c.Proxy = cmp.Or(c.Proxy, s.Proxy)
	if s.Pinned() {
		c.CACert = ""
	}
	return c
}

func (c Client) addrOf(s connection.String) string {
	return strings.Join(s.URLs(c.CACert != "" || c.ClientCert != ""), ",")
}

// UsesTLS reports whether the SDK would use TLS for a list of addresses.
func (c Client) UsesTLS(list string) bool {
	return client.Config{Addresses: SplitList(list), Token: c.Token, Proxy: c.Proxy, CACert: c.CACert, ClientCert: c.ClientCert}.UsesTLS()
}

// SpellOutTLS adds https:// to the addresses if they use TLS, so that an address keeps its meaning apart from the others.
func (c *Client) SpellOutTLS() {
	if c.UsesTLS(c.Addr) {
		c.Addr = SecureAddresses(c.Addr)
	}
}

// Uses reports whether the settings have the addresses and the CAs of a connection string, and lack nothing that it supplies.
func (c Client) Uses(s connection.String) bool {
	lacks := c.Token == "" && s.Token != "" || c.Tenant == "" && s.Tenant != "" || c.Proxy == "" && s.Proxy != ""
	return !lacks && c.Addr == c.addrOf(s) && reflect.DeepEqual(c.Trust(), s.Trust)
}

// At returns the settings for other addresses, or for a connection string. The token and the proxy of the current connection
// string apply to other addresses only if their certificates must prove that they belong to the same cluster.
func (c Client) At(addr string) (Client, error) {
	if c.From != nil && addr == strings.Join(c.From.Addresses, ",") {
		addr = c.addrOf(*c.From)
	}
	given := connection.In(addr)
	elsewhere := c.From != nil && addr != c.Addr && (given || !c.From.Pinned())
	if elsewhere && c.Token == c.From.Token {
		c.Token = ""
	}
	if elsewhere && c.Proxy == c.From.Proxy {
		c.Proxy = ""
	}
	if given {
		s, err := connection.Parse(addr)
		if s.Token != "" {
			c.TokenOrigin, c.SavedIn = "", ""
		}
		return c.With(s), err
	}
	c.Addr = addr
	return c, nil
}

// expandString applies the connection string in client.addr, if there is one. Its token and tenant give way to settings
// from a source of the same or a higher precedence. Its proxy gives way to any proxy setting, even an empty flag.
func (l *Loaded) expandString() error {
	if !connection.In(l.Client.Addr) {
		return nil
	}
	s, err := connection.Parse(l.Client.Addr)
	if err != nil {
		return &Error{Problems: []Problem{{Key: "client.addr", Message: "client.addr (" + l.Origin["client.addr"] + "): " + err.Error()}}}
	}
	yield := func(key, setting string, fromString *string) {
		if setting != "" && l.Origin[key] != "" && l.precedence(key) >= l.precedence("client.addr") {
			*fromString = ""
		} else if *fromString != "" {
			l.Origin[key] = l.Origin["client.addr"]
		}
	}
	yield("client.token", l.Client.Token, &s.Token)
	yield("client.tenant", l.Client.Tenant, &s.Tenant)
	if l.Client.Proxy != "" || l.overridden("client.proxy") {
		s.Proxy = ""
	} else if s.Proxy != "" {
		l.Origin["client.proxy"] = l.Origin["client.addr"]
	}
	l.Client = l.Client.With(s)
	return nil
}

// precedence ranks the source of a key's value.
func (l *Loaded) precedence(key string) int {
	switch {
	case l.Origin[key] == "flag":
		return 2
	case l.overridden(key):
		return 1
	}
	return 0
}

// UseSavedConnection applies the connection that is saved for the given vendors, or else the general one. It does nothing if an
// address is set or the config file is a node's.
func (l *Loaded) UseSavedConnection(env connection.Lookup, vendors []string) error {
	if l.Origin["client.addr"] != "" || l.hasServerSettings() {
		return nil
	}
	text, path, err := connection.Find(connection.Files(env, vendors)...)
	if err != nil {
		return &Error{Problems: []Problem{{Key: "client.addr", Message: err.Error() + "; replace it with `seatkeeper connect`, or delete it"}}}
	}
	if path == "" {
		return nil
	}
	l.Client.Addr = text
	l.Origin["client.addr"] = path
	l.Client.SavedIn = path
	token, tenant := connection.Fixed(env, text, path)
	if token && l.Client.Token != "" {
		l.Client.Token, l.ignoresToken = "", true
	}
	if tenant && l.Origin["client.tenant"] != "flag" {
		l.Client.Tenant = ""
	}
	l.Client.OverridesSavedToken = l.Client.Token != ""
	return l.expandString()
}

// SecureAddresses adds https:// to each address in a list that has no scheme.
func SecureAddresses(list string) string { return AddScheme("https://", list) }

// AddScheme adds a scheme, such as http://, to each address in a list that has none.
func AddScheme(scheme, list string) string {
	addresses := SplitList(list)
	for i, address := range addresses {
		if hostPort, _, err := client.HostPort(address); err == nil && !strings.Contains(address, "://") && !connection.In(address) {
			addresses[i] = scheme + hostPort
		}
	}
	return strings.Join(addresses, ",")
}

// WithScheme gives host:port the scheme that a list of addresses starts with, if any.
func WithScheme(like, hostPort string) string {
	if scheme, _, ok := strings.Cut(like, "://"); ok && !strings.Contains(scheme, ",") {
		return strings.ToLower(strings.TrimSpace(scheme)) + "://" + hostPort
	}
	return hostPort
}
