package rpc

import (
	"crypto/x509"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/transport"
	"github.com/seatkeeper/seatkeeper/rpc/listener"
)

// caCheck is how often a node looks for connections whose CA it no longer trusts.
const caCheck = time.Second

// watchCAs runs until the server stops. It closes the connections whose client certificate is from a CA that has been
// removed from the CA file.
func (s *Server) watchCAs(l *listener.Listener) {
	tick := time.NewTicker(caCheck)
	defer tick.Stop()
	for {
		select {
		case <-s.stopping:
			return
		case <-tick.C:
		}
		roots := s.cfg.PeerTLS().RootCAs
		l.CloseUntrusted(func(ca *x509.Certificate) bool { return transport.HasCA(roots, ca) })
	}
}
