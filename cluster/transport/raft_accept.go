package transport

import (
	"bufio"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"
)

// acceptLoop accepts connections until the listener is closed. Raft allocates large buffers for each connection, so a
// connection is passed to Raft only after it has sent a valid greeting.
func (s *stream) acceptLoop() {
	defer close(s.done)
	for {
		conn, err := s.Listener.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			time.Sleep(acceptPause)
		case !s.rate.allow(conn.RemoteAddr()):
			s.reject(conn, "rate")
		default:
			s.awaitGreeting(conn)
		}
	}
}

func (s *stream) reject(conn net.Conn, limit string) {
	s.metrics.refused.WithLabelValues("raft", limit).Inc()
	_ = conn.Close()
}

// awaitGreeting reads a new connection's greeting in the background. If too many connections have not sent a greeting
// yet, the oldest of them is closed.
func (s *stream) awaitGreeting(conn net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.ungreeted) >= maxRaftUngreeted {
		s.reject(s.ungreeted[0], "count")
		s.ungreeted = s.ungreeted[1:]
	}
	s.ungreeted = append(s.ungreeted, conn)
	s.updateGauge()
	go func() {
		peer, err := s.readGreeting(conn)
		if errors.Is(err, errAsked) {
			s.dropUngreeted(conn)
		} else if err != nil {
			s.promote(conn, nil)
		} else if s.promote(conn, linkOf(peer.Conn, "")) {
			select {
			case s.peers <- peer:
				return
			case <-s.done:
			}
		}
		_ = conn.Close()
	}()
}

// readGreeting completes the TLS handshake, if there is one, and reads the first line. If the first line is a status
// query, readGreeting keeps responding on the connection until the peer has no more queries.
func (s *stream) readGreeting(raw net.Conn) (*greeted, error) {
	conn := raw
	var accept *tls.Config
	if s.TLS != nil {
		_, accept = s.TLS()
		conn = tls.Server(raw, accept) // the first Read performs the handshake
	}
	if err := conn.SetDeadline(time.Now().Add(raftIOTimeout)); err != nil {
		return nil, err
	}
	r := bufio.NewReaderSize(conn, maxGreeting)
	line, err := r.ReadSlice('\n')
	if isPathProbe(line, err) {
		_, _ = io.WriteString(raw, pathProbeResponse)
		return nil, errAsked
	}
	if err != nil {
		s.log.Debug("closed a connection that sent no valid greeting", "from", raw.RemoteAddr(), "error", err)
		return nil, io.EOF
	}
	if first := string(line); strings.HasPrefix(first, questionGreeting) {
		var last lastAnswer
		if s.serveQuestion(conn, first, &last) && s.promote(raw, linkOf(conn, "")) {
			s.serveMoreQuestions(conn, r, accept, &last)
			s.dropGreeted(raw)
		}
		return nil, errAsked
	}
	if id, ok := strings.CutPrefix(strings.TrimSuffix(string(line), "\n"), historyGreeting); ok {
		s.serveHistory(raw, &greeted{Conn: conn, r: r, gone: func() {}}, id)
		return nil, errAsked
	}
	id, ok := strings.CutPrefix(strings.TrimSuffix(string(line), "\n"), greeting)
	if !ok {
		return nil, io.EOF
	}
	if id != s.id {
		s.warnOfWrongID(id)
		return nil, io.EOF
	}
	return &greeted{Conn: conn, r: r, gone: func() { s.dropGreeted(raw) }}, conn.SetDeadline(time.Time{})
}

// ExpectedInstead returns the ID of the other server that a peer has last expected at this address, or "".
func (r *Raft) ExpectedInstead() string {
	if id := r.stream.expected.Load(); id != nil {
		return *id
	}
	return ""
}

// warnOfWrongID records and logs that a peer expected a different server at this address. Each wrong server ID is logged only once.
func (s *stream) warnOfWrongID(id string) {
	const most = 100 // maximum number of IDs to remember; more than any cluster has
	s.expected.Store(&id)

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.warned[id] || len(s.warned) >= most {
		return
	}
	s.warned[id] = true
	s.log.Warn(fmt.Sprintf("a peer expects a different server at this address: if that server lost its data directory, replace it with this node (seatkeeper operator raft replace-peer %s %s)", id, s.id))
}

// promote stops counting a connection as waiting for its greeting. The connection is registered as a peer, unless
// the link is nil because the greeting was invalid. The result is true if the connection may stay open.
func (s *stream) promote(conn net.Conn, l *link) bool {
	greeted := l != nil
	s.mu.Lock()
	defer s.mu.Unlock()
	at := slices.Index(s.ungreeted, conn)
	if at >= 0 {
		s.ungreeted = slices.Delete(s.ungreeted, at, at+1)
	}
	stay := at >= 0 && greeted && len(s.greeted) < maxRaftPeers
	switch {
	case stay:
		s.greeted[conn] = l
	case at >= 0 && greeted:
		s.metrics.refused.WithLabelValues("raft", "count").Inc()
	case at >= 0:
		s.metrics.refused.WithLabelValues("raft", "greeting").Inc()
	}
	s.updateGauge()
	return stay
}

// errAsked means that a connection is not for Raft, because it carried status queries, usage history or an MTU probe
// that have already been handled.
var errAsked = errors.New("answered")

func (s *stream) dropUngreeted(conn net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ungreeted = slices.DeleteFunc(s.ungreeted, func(c net.Conn) bool { return c == conn })
	s.updateGauge()
}

func (s *stream) dropGreeted(conn net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.greeted, conn)
	s.updateGauge()
}

func (s *stream) updateGauge() {
	s.metrics.open.WithLabelValues("raft").Set(float64(len(s.ungreeted) + len(s.greeted)))
}

// Accept returns the next connection that has sent a valid greeting.
func (s *stream) Accept() (net.Conn, error) {
	select {
	case conn := <-s.peers:
		return conn, nil
	case <-s.done:
		return nil, net.ErrClosed
	}
}

// greeted is a peer's connection, including any data that was buffered after the greeting.
type greeted struct {
	net.Conn
	r    *bufio.Reader
	gone func() // unregisters the connection; safe to call more than once
}

func (g *greeted) Read(p []byte) (int, error) { return g.r.Read(p) }

func (g *greeted) Close() error {
	g.gone()
	return g.Conn.Close()
}
