package listener

import (
	"context"
	"crypto/x509"
	"net"
	"net/netip"
	"sync/atomic"

	"google.golang.org/grpc/peer"
)

// Peer describes the remote end of a connection and counts its requests in flight.
type Peer struct {
	net.Addr
	IP        string // empty if the address is not an IP address
	InFlight  atomic.Int64
	Pipelines atomic.Int64
	Accepted  atomic.Bool // true once a call on the connection has been authenticated
	// These fields are set before the first request.
	Secure bool              // the connection uses TLS
	Cert   *x509.Certificate // the verified client certificate, or nil
}

// WithPeer adds an HTTP connection's Peer to the context of its requests.
func WithPeer(ctx context.Context, c net.Conn) context.Context {
	return peer.NewContext(ctx, &peer.Peer{Addr: c.RemoteAddr()})
}

// PeerOf returns the remote end of the connection that a call arrived on, or nil if there is none.
func PeerOf(ctx context.Context) *Peer {
	if p, ok := peer.FromContext(ctx); ok {
		conn, _ := p.Addr.(*Peer)
		return conn
	}
	return nil
}

func ipOf(a net.Addr) string {
	if a == nil {
		return ""
	}
	host, _, err := net.SplitHostPort(a.String())
	if err != nil {
		return ""
	}
	addr, err := netip.ParseAddr(host)
	if err != nil {
		return ""
	}
	return addr.Unmap().WithZone("").String()
}
