package proxy

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
)

// Error reports that a connection through a proxy failed.
type Error struct {
	target string
	server *Server
	// direct is why the direct connection failed, or nil if none was attempted.
	direct error
	tunnel error
}

// Proxy returns the proxy's URL without its credentials.
func (e *Error) Proxy() string { return e.server.String() }

func (e *Error) Error() string {
	if e.direct == nil {
		return "cannot connect to " + e.target + ": the proxy " + e.Proxy() + " " + e.tunnel.Error()
	}
	return "cannot connect to " + e.target + " directly (" + describe(e.direct) + "), and the proxy " + e.Proxy() + " from HTTPS_PROXY " + e.tunnel.Error()
}

// unreachableError reports that the connection to the proxy itself failed.
type unreachableError struct{ cause error }

func (e unreachableError) Error() string {
	return "is not reachable (" + describe(e.cause) + "): check the proxy URL"
}

// describe explains why a TCP connection failed, without using the operating system's wording. The client would
// recognize that wording and replace the whole message with a summary that does not mention the proxy.
func describe(err error) string {
	var lookup *net.DNSError
	switch text := err.Error(); {
	case errors.As(err, &lookup):
		return "its name does not resolve"
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled), os.IsTimeout(err):
		return "no response"
	case strings.Contains(text, "refused"):
		return "the connection was refused"
	case strings.Contains(text, "unreachable"), strings.Contains(text, "no route"):
		return "there is no route to it"
	default:
		return text
	}
}
