package listener

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/pires/go-proxyproto"
)

const (
	// MaxProxies limits the entries of a list of trusted proxies. Each call is compared with all of them.
	MaxProxies = 256
	// proxyHeaderBuffer is the size of the buffer for reading a PROXY header. It fits any header of version 1.
	proxyHeaderBuffer = 256
)

// Proxies lists the networks of the proxies that are trusted to report their clients' addresses.
type Proxies []netip.Prefix

// ParseProxies parses a list of IP addresses and networks.
func ParseProxies(entries []string) (Proxies, error) {
	if len(entries) > MaxProxies {
		return nil, fmt.Errorf("%d entries exceed the limit of %d: combine addresses into networks", len(entries), MaxProxies)
	}
	var list Proxies
	for _, entry := range entries {
		network, err := ParseNetwork(entry)
		if err != nil {
			return nil, err
		}
		list = append(list, network)
	}
	return list, nil
}

// ParseNetwork parses a network or a single IP address.
func ParseNetwork(text string) (netip.Prefix, error) {
	network, err := netip.ParsePrefix(text)
	if a, notAddress := netip.ParseAddr(text); notAddress == nil {
		network, err = canonical(a).Prefix(canonical(a).BitLen())
	}
	if err != nil || network.Addr().Is4In6() {
		return network, fmt.Errorf("%.60q is not an IP address or a network: use a form such as 10.0.0.5 or 10.0.0.0/24", text)
	}
	return network.Masked(), nil
}

// Trusts reports whether an address is that of a trusted proxy.
func (p Proxies) Trusts(ip string) bool {
	if len(p) == 0 {
		return false
	}
	a, err := netip.ParseAddr(ip)
	return err == nil && slices.ContainsFunc(p, func(network netip.Prefix) bool { return network.Contains(a) })
}

// ClientIP returns the address of the client behind a connection. forwardedFor returns the request's
// X-Forwarded-For headers. Each proxy appends to that header, so ClientIP reads it from the right and stops at the first
// address that is not a trusted proxy. The client may have written anything to the left of that address.
//
// The result is empty if a trusted proxy did not say who its client is, or if the proxy that opened the connection is no
// longer trusted.
func (p Proxies) ClientIP(conn *Peer, forwardedFor func() []string) string {
	if conn.announcedBy != "" && !p.Trusts(conn.announcedBy) {
		return ""
	}
	ip := conn.IP
	if !p.Trusts(ip) {
		return ip
	}
	for _, entry := range slices.Backward(strings.Split(strings.Join(forwardedFor(), ","), ",")) {
		entry = strings.TrimSpace(entry)
		a, err := netip.ParseAddr(strings.Trim(entry, "[]"))
		if withPort, noPort := netip.ParseAddrPort(entry); noPort == nil { // some proxies add the client's port
			a = withPort.Addr()
			err = nil
		}
		if err != nil {
			return ""
		}
		ip = canonical(a).String()
		if !p.Trusts(ip) {
			return ip
		}
	}
	return ""
}

// readProxyHeader reads the PROXY header, if the connection has one, and takes the client's address from it.
func (c *trackedConn) readProxyHeader() error {
	in := bufio.NewReaderSize(c.socket.Conn, proxyHeaderBuffer)
	header, err := proxyproto.Read(in)
	if err != nil && !errors.Is(err, proxyproto.ErrNoProxyProtocol) {
		return fmt.Errorf("PROXY protocol: %w", err)
	}
	rest, _ := in.Peek(in.Buffered())
	c.socket.unread = bytes.Clone(rest)
	if err == nil && header.Command.IsProxy() { // a proxy's own health checks use the command LOCAL
		if source, _, ok := header.TCPAddrs(); ok {
			c.addr.announcedBy = c.addr.IP
			c.addr.IP = ipOf(source)
		}
	}
	return nil
}

// looksLikeProxyHeader reports whether the first bytes of a connection are those of a PROXY header.
func looksLikeProxyHeader(head []byte) bool {
	return bytes.HasPrefix(head, proxyproto.SIGV1[:sniffBytes]) || bytes.HasPrefix(head, proxyproto.SIGV2[:sniffBytes])
}

// errUntrustedProxy means that a connection began with a PROXY header, but did not come from a trusted proxy.
var errUntrustedProxy = errors.New("the connection uses the PROXY protocol, but its source is not in trusted_proxies")
