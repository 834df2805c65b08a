package listener

import (
	"context"
	"crypto/x509"
	"net"
	"net/netip"
	"sync/atomic"

	"google.golang.org/grpc/peer"
)

// Peer is the address at the other end, and what is in flight from there.
type Peer struct {
	net.Addr
	IP        string // "" where it is none
	InFlight  atomic.Int64
	Pipelines atomic.Int64
	Accepted  atomic.Bool // a call from there passed authenticate
	// What follows is set before the first request.
	Secure bool              // by TLS
	Cert   *x509.Certificate // that the other end has shown and that was verified; may be nil
}

// WithPeer gives the calls of an HTTP connection its address.
func WithPeer(ctx context.Context, c net.Conn) context.Context {
	return peer.NewContext(ctx, &peer.Peer{Addr: c.RemoteAddr()})
}

// PeerOf is the other end of the connection that a call came on; nil if there is none.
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
