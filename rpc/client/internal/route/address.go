package route

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"unicode"
)

// DefaultPort is the API port of a node.
const DefaultPort = 7800

// Endpoint is the API address of one node. HostPort is in lower case, and Secure is true for an https
// address.
type Endpoint struct {
	HostPort string
	Secure   bool
}

// ParseAddress parses https://host:port, http://host:port, host:port, host, or FlexNet's port@host. An
// address without a port uses DefaultPort.
func ParseAddress(s string) (Endpoint, error) {
	s = strings.TrimSpace(s)
	fail := func(why string) (Endpoint, error) {
		return Endpoint{}, fmt.Errorf("address %.100q: %s; use https://host:port, host:port or port@host", s, why)
	}
	var e Endpoint
	rest := s
	if scheme, after, ok := strings.Cut(s, "://"); ok {
		switch strings.ToLower(scheme) {
		case "https":
			e.Secure = true
		case "http":
		default:
			return fail("the scheme must be http or https")
		}
		rest = strings.TrimSuffix(after, "/")
	}
	if strings.ContainsAny(rest, "/?# \t") {
		return fail("it must not contain a path, a query or spaces")
	}
	host := rest
	port := ""
	if before, after, ok := strings.Cut(rest, "@"); ok {
		port = before
		host = after
		if port == "" {
			port = strconv.Itoa(DefaultPort) // FlexNet's @host syntax selects the default port
		}
	} else if h, p, err := net.SplitHostPort(rest); err == nil {
		host = h
		port = p
	} else if strings.Count(rest, ":") == 1 {
		return fail("the port is missing")
	} else {
		port = strconv.Itoa(DefaultPort)
	}
	if strings.HasPrefix(host, "[") && strings.HasSuffix(host, "]") {
		host = host[1 : len(host)-1]
	}
	if host == "" {
		return fail("the host is missing")
	}
	if strings.ContainsAny(host, "@[]") || strings.ContainsFunc(host, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) }) {
		return fail("the host name contains invalid characters")
	}
	if strings.Contains(host, ":") && net.ParseIP(strings.Split(host, "%")[0]) == nil {
		return fail("the host is neither a name nor an IP address")
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return fail("the port is not a number from 1 to 65535")
	}
	e.HostPort = strings.ToLower(net.JoinHostPort(host, port))
	return e, nil
}

// endpointAt returns the endpoint that reaches a name with a port at one of its IP addresses.
func endpointAt(addr string, ip netip.Addr) string { return addr + "/" + ip.Unmap().String() }

// SplitEndpoint returns the host:port of an endpoint, and the IP address that was chosen for it, if any.
func SplitEndpoint(endpoint string) (addr, ip string) {
	addr, ip, _ = strings.Cut(endpoint, "/")
	return addr, ip
}
