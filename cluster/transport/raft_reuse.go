package transport

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Every node queries every other member twice a second. A TLS handshake takes about ten times as many bytes as a query
// and its response, so nodes keep their query connections open.
const (
	// queryPoolSize is how many idle connections are kept to each server. Two connections are kept because two kinds of
	// periodic queries can run at the same time.
	queryPoolSize = 2
	// queryIdleTimeout is how long a node waits for the next query on an incoming connection.
	queryIdleTimeout = 30 * time.Second
	// queryConnAge is how long a connection is reused. Connections are replaced regularly, so that a node notices
	// changes that affect only new connections, such as a firewall rule.
	queryConnAge = 5 * time.Minute
)

// Ask sends a query to a server at its latest confirmed address, and waits for the response until ctx is done. An idle
// connection is reused if there is one. If a reused connection fails, Ask repeats the query on a new connection,
// because the server may have restarted.
func (r *Raft) Ask(ctx context.Context, to raft.Server, q Question) (Answer, error) {
	to = r.Locate(to)
	if c := r.reusable(to); c != nil {
		if a, err := r.askAndKeep(ctx, c, q); err == nil {
			return a, nil
		}
	}
	if err := ctx.Err(); err != nil {
		return Answer{}, describeNetError(err)
	}
	c, err := r.dialQuery(ctx, to)
	if err != nil {
		return Answer{}, err
	}
	return r.askAndKeep(ctx, c, q)
}

// reusable returns an idle connection to a server, or nil if there is none that is still valid.
func (r *Raft) reusable(to raft.Server) *queryConn {
	c := r.stream.queries.take(to)
	if c != nil && r.TLS != nil {
		if current, _ := r.TLS(); !handshakeCurrent(c.conn, c.settings, current) {
			_ = c.raw.Close()
			return nil
		}
	}
	return c
}

func (r *Raft) askAndKeep(ctx context.Context, c *queryConn, q Question) (Answer, error) {
	a, err := c.ask(ctx, q)
	if err != nil || ctx.Err() != nil || !r.stream.queries.put(c) {
		_ = c.raw.Close()
	}
	return a, err
}

// handshakeCurrent reports whether an existing TLS connection may still be used. It compares the settings that the
// connection was opened with (used) to the current settings. A connection may be reused only if this node's certificate
// and CAs are unchanged and the peer's certificates have not expired. Both ends of a connection run this check before
// every query.
func handshakeCurrent(conn net.Conn, used, current *tls.Config) bool {
	sameChain := func(a, b tls.Certificate) bool { return slices.EqualFunc(a.Certificate, b.Certificate, bytes.Equal) }
	expired := func(c *x509.Certificate) bool { return time.Now().After(c.NotAfter) }
	valid := func(chain []*x509.Certificate) bool { return !slices.ContainsFunc(chain, expired) }
	secure, ok := conn.(interface{ ConnectionState() tls.ConnectionState })
	if !ok {
		return false
	}
	sameCertificate := slices.EqualFunc(used.Certificates, current.Certificates, sameChain)
	sameCAs := used.RootCAs.Equal(current.RootCAs) && used.ClientCAs.Equal(current.ClientCAs)
	return sameCertificate && sameCAs && slices.ContainsFunc(secure.ConnectionState().VerifiedChains, valid)
}

// queryPool holds the idle outgoing query connections.
type queryPool struct {
	mu     sync.Mutex
	idle   []*queryConn // least recently used first
	closed bool
}

// take removes and returns the least recently used connection to a server, or nil. take also closes all connections
// that are too old, even those to servers that are no longer queried.
func (p *queryPool) take(to raft.Server) *queryConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = slices.DeleteFunc(p.idle, func(c *queryConn) bool {
		old := time.Since(c.opened) >= queryConnAge
		if old {
			_ = c.raw.Close()
		}
		return old
	})
	at := slices.IndexFunc(p.idle, func(c *queryConn) bool { return c.leadsTo(to) })
	if at < 0 {
		return nil
	}
	c := p.idle[at]
	p.idle = slices.Delete(p.idle, at, at+1)
	return c
}

// put adds a connection to the pool. The result is false if the pool is full or closed.
func (p *queryPool) put(c *queryConn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	kept := 0
	for _, other := range p.idle {
		if other.leadsTo(c.to) {
			kept++
		}
	}
	if p.closed || kept >= queryPoolSize {
		return false
	}
	p.idle = append(p.idle, c)
	return true
}

// drop closes the idle connections to the servers that match.
func (p *queryPool) drop(matches func(id string) bool) {
	p.mu.Lock()
	idle := slices.Clone(p.idle)
	p.mu.Unlock()
	for _, c := range idle {
		if matches(string(c.to.ID)) {
			_ = c.raw.Close() // take removes it from the pool when it is too old
		}
	}
}

func (p *queryPool) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.idle {
		_ = c.raw.Close()
	}
	p.idle = nil
	p.closed = true
}

func (c *queryConn) leadsTo(s raft.Server) bool { return c.to.ID == s.ID && c.to.Address == s.Address }
