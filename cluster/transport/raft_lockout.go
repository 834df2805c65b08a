package transport

import (
	"crypto/tls"
	"crypto/x509"
	"maps"
	"net"
)

// A link describes the other end of an open connection.
type link struct {
	id string            // the server that was dialed; empty for an incoming connection, whose greeting names no sender
	ca *x509.Certificate // the CA that the peer's certificate was verified with; nil without TLS
}

// linkOf describes a connection whose TLS handshake, if it has one, is complete.
func linkOf(conn net.Conn, id string) *link {
	l := &link{id: id}
	if secure, ok := conn.(*tls.Conn); ok {
		if chains := secure.ConnectionState().VerifiedChains; len(chains) > 0 {
			l.ca = chains[0][len(chains[0])-1]
		}
	}
	return l
}

// HasCA reports whether a CA is among the roots. It does not matter whether the CA has expired.
func HasCA(roots *x509.CertPool, ca *x509.Certificate) bool {
	_, err := ca.Verify(x509.VerifyOptions{Roots: roots, CurrentTime: ca.NotBefore, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
	return err == nil
}

// SetLockedOut sets the function that decides to which servers Raft may not connect.
func (r *Raft) SetLockedOut(lockedOut func(id string) bool) { r.stream.lockedOut.Store(&lockedOut) }

func (s *stream) isLockedOut(id string) bool {
	lockedOut := s.lockedOut.Load()
	return lockedOut != nil && id != "" && (*lockedOut)(id)
}

// CloseRejected closes the connections that could not be opened now, because the server is locked out or because its
// CA is no longer trusted.
func (r *Raft) CloseRejected() {
	dial, accept := &tls.Config{}, &tls.Config{}
	if r.TLS != nil {
		dial, accept = r.TLS()
	}
	for raw, l := range r.stream.links() {
		roots := dial.RootCAs
		if l.id == "" {
			roots = accept.ClientCAs
		}
		if r.stream.isLockedOut(l.id) || l.ca != nil && !HasCA(roots, l.ca) {
			_ = raw.Close()
		}
	}
	r.stream.queries.drop(r.stream.isLockedOut)
}

// CloseOutgoing closes all connections that Raft has opened.
func (r *Raft) CloseOutgoing() {
	for raw, l := range r.stream.links() {
		if l.id != "" {
			_ = raw.Close()
		}
	}
}

// links returns the incoming connections that have sent a greeting, and the connections that Raft has opened.
func (s *stream) links() map[net.Conn]*link {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := maps.Clone(s.greeted)
	maps.Copy(all, s.dialed)
	return all
}
