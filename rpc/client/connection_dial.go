package client

import (
	"context"
	"fmt"
	"net"
	"strings"

	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/internal/dns"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/proxy"
)

// ProxyNone is the value of Config.Proxy that disables all proxies, including the fallback to HTTPS_PROXY.
const ProxyNone = "none"

// Dialer returns the function that a client with this configuration uses to open connections. The function applies the
// proxy settings, but does not perform the TLS handshake with the node. Use the function if your program connects to
// the nodes directly.
//
// If a proxy was involved in a failure, the error has a method Proxy() string, which returns the proxy's URL without
// its credentials.
func (c Config) Dialer() func(ctx context.Context, hostPort string) (net.Conn, error) {
	c, _ = c.withoutString() // Validate reports an invalid string
	tcp := &net.Dialer{Timeout: connectTimeout}
	return c.dialerOver(func(ctx context.Context, hostPort string) (net.Conn, error) {
		return dns.Dial(ctx, tcp, dialTarget(ctx, hostPort))
	})
}

// linkDialer is like Dialer, but also limits the whole attempt if a proxy or Config.Dial may make the connection.
func (c Config) linkDialer() proxy.DialFunc {
	dial := c.Dialer()
	if c.Dial == nil && (strings.EqualFold(c.Proxy, ProxyNone) || c.Proxy == "" && c.found.httpsProxy == "") {
		return dial
	}
	return func(ctx context.Context, hostPort string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, connectTimeout)
		defer cancel()
		return dial(ctx, hostPort)
	}
}

func (c Config) dialerOver(dial proxy.DialFunc) proxy.DialFunc {
	if c.Dial != nil {
		dial = c.Dial
	}
	tcp := func(ctx context.Context, hostPort string) (net.Conn, error) {
		conn, err := dial(ctx, hostPort)
		return conn, connection.Label(err)
	}
	timeout := c.withDefaults().AttemptTimeout
	server, err := c.chosenProxy()
	switch {
	case err != nil:
		return func(context.Context, string) (net.Conn, error) { return nil, err }
	case server != nil:
		return proxy.Always(server, tcp, timeout).Dial
	case c.Proxy != "" || c.Dial != nil || c.found.httpsProxy == "":
		return tcp
	}
	// Fall back to HTTPS_PROXY only if TLS is used. Otherwise a proxy that the user never chose for Seatkeeper could
	// read the access token.
	if !c.UsesTLS() {
		return tcp
	}
	return proxy.Fallback(c.found.httpsProxy, c.found.noProxy, tcp, timeout)
}

// chosenProxy returns the proxy that c.Proxy names, or nil if it names none.
func (c Config) chosenProxy() (*proxy.Server, error) {
	if c.Proxy == "" || strings.EqualFold(c.Proxy, ProxyNone) {
		return nil, nil
	}
	server, err := proxy.Parse(c.Proxy)
	if err != nil {
		return nil, fmt.Errorf("the proxy setting (%s) is neither a valid URL nor %q: %w", variableFor(c.EnvPrefix, EnvProxy), ProxyNone, err)
	}
	return server, nil
}
