package client

import (
	"cmp"
	"strings"

	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// This file adapts messages about the connection to the settings that this program reads.

// settingNames returns a replacer for the SEATKEEPER_ variables in a message.
func (c Config) settingNames() *strings.Replacer {
	var pairs []string
	for variable, field := range map[string]string{EnvAddr: "Addresses", EnvToken: "Token", EnvCACert: "CACert",
		EnvClientCert: "ClientCert", EnvClientKey: "ClientKey", EnvProxy: "Proxy"} {
		if c.found.read {
			pairs = append(pairs, variable, variableFor(c.EnvPrefix, variable))
		} else {
			pairs = append(pairs, variable, "Config."+field)
		}
	}
	return strings.NewReplacer(pairs...)
}

// adviseUnreachable completes the message of a call that no node has served.
func (c Config) adviseUnreachable(message string, failure connection.Failure) string {
	if len(c.Addresses) == 0 && failure.NoServer && !failure.TimedOut {
		advice := "no license server is configured, and none is running on this machine: set " + EnvAddr + " to the connection string from your administrator"
		advice = c.settingNames().Replace(advice)
		if c.found.read && c.ConnectionFile != "" {
			return advice + ", or save that string in " + c.ConnectionFile
		}
		return advice
	}
	message = c.settingNames().Replace(message)
	if c.trust.Pinned() && failure.CannotConnect() && failure.Refused && !failure.ViaProxy {
		message += ": if the server has moved, ask your administrator for a new connection string"
	}
	if c.found.addresses != "" {
		return message + "; the address is from " + c.found.addresses
	}
	return message
}

// adviseUnauthenticated completes the message of a node that has refused the access token, or requires one.
func (c Config) adviseUnauthenticated(e *Error) string {
	if c.Token == "" && e.Detail == wire.DetailTokenMissing && connection.VendorOf(c.found.addresses) != "" {
		return "this cluster requires an access token, and the connection string in " + c.found.addresses + " has none" + connection.AskForNewString
	}
	if c.Token == "" && e.Detail == wire.DetailTokenMissing {
		return c.settingNames().Replace("this cluster requires an access token: ask your administrator for one, and set " + EnvToken + " to it")
	}
	advice := connection.TokenOrigin(c.found.token)
	if e.Detail == wire.DetailNoTokensYet {
		return e.Message + advice
	}
	if c.found.tokenInString {
		advice += connection.AskForNewString
	}
	return e.Message + cmp.Or(c.TokenAdvice, advice)
}

// nameCluster adds the cluster to the message about a missing license, because the license may be on another one.
func (c Config) nameCluster(e *Error) string {
	cluster := cmp.Or(strings.Join(c.Addresses, ", "), DefaultAddress)
	if c.found.addresses != "" {
		cluster += ", from " + c.found.addresses
	}
	return e.Message + " (license server: " + cluster + ")"
}

// originOfString describes where the connection string came from.
func (c Config) originOfString() string {
	return "the connection string in " + cmp.Or(c.found.addresses, "this program's settings")
}
