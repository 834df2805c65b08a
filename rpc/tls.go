package rpc

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/transport"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/gateway"
	"github.com/seatkeeper/seatkeeper/rpc/listener"
)

// Nodes share the keys of their TLS session tickets, so that a client behind a load balancer can resume its session on
// any node. Each node encrypts with a random key of its own, and gives its keys to the other nodes over mutual TLS. The
// keys exist only in memory. Whoever has one can impersonate a node, so they are not derived from any stored secret.
const (
	ticketKeysPath = "/v1/sys/ticket-keys"
	// ticketSenderHeader has the server ID of the node that asks for the keys.
	ticketSenderHeader = "Seatkeeper-Node"
	// ticketKeyRotation is how long a node encrypts with one key, and ticketKeyLifetime is how long a key decrypts.
	ticketKeyRotation = 12 * time.Hour
	ticketKeyLifetime = 2 * ticketKeyRotation
	// maxTicketKeys limits the keys that a resumed handshake tries. It allows for seven nodes and a rolling restart.
	maxTicketKeys = 32
	// ticketKeyCheck is how often a node looks for members that lack its current key. After a failed exchange, it
	// waits for twice as long each time, up to ticketKeyRetry.
	ticketKeyCheck = time.Second
	ticketKeyRetry = time.Minute
)

// sharedTicketKey is a key as nodes exchange it. It has an age instead of a date, so that clocks need not agree.
type sharedTicketKey struct {
	Key []byte        `json:"key"`
	Age time.Duration `json:"age"`
}

// tlsTicketKeys holds the session ticket keys that this node knows.
type tlsTicketKeys struct {
	mu      sync.Mutex
	install func([][32]byte)
	own     [32]byte
	created map[[32]byte]time.Time
}

// start creates the first key. install is called with all keys whenever they change, and this node's key comes first.
func (t *tlsTicketKeys) start(install func([][32]byte)) {
	t.mu.Lock()
	t.install = install
	t.created = map[[32]byte]time.Time{}
	t.mu.Unlock()
	t.rotate(false)
}

// rotate replaces this node's key if it is due or exposed, and returns the current key.
func (t *tlsTicketKeys) rotate(exposed bool) [32]byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	if exposed || time.Since(t.created[t.own]) >= ticketKeyRotation {
		_, _ = rand.Read(t.own[:]) // never fails
		t.created[t.own] = time.Now()
		t.prune()
	}
	return t.own
}

// merge adds another node's keys and returns all keys.
func (t *tlsTicketKeys) merge(theirs []sharedTicketKey) (all []sharedTicketKey) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, k := range theirs {
		if len(k.Key) == len(t.own) && t.created[[32]byte(k.Key)].IsZero() {
			t.created[[32]byte(k.Key)] = time.Now().Add(-max(k.Age, 0))
		}
	}
	t.prune()
	for key, created := range t.created {
		all = append(all, sharedTicketKey{key[:], time.Since(created)})
	}
	return all
}

// prune drops the keys that are too old or too many, and installs the others. The caller must hold mu.
func (t *tlsTicketKeys) prune() {
	keep := [][32]byte{t.own}
	newestFirst := func(a, b [32]byte) int { return t.created[b].Compare(t.created[a]) }
	for _, key := range slices.SortedFunc(maps.Keys(t.created), newestFirst) {
		switch {
		case key == t.own:
		case len(keep) < maxTicketKeys && time.Since(t.created[key]) < ticketKeyLifetime:
			keep = append(keep, key)
		default:
			delete(t.created, key)
		}
	}
	t.install(keep)
}

// shareTicketKeys rotates this node's key and gives it to every member, until the server stops. A node that restarts has
// a new key, so it also learns the others' keys from its own exchanges.
func (s *Server) shareTicketKeys() {
	type progress struct {
		shared [32]byte // the key that the member has
		pause  time.Duration
		retry  time.Time
	}
	members := map[string]progress{}
	tick := time.NewTicker(ticketKeyCheck)
	defer tick.Stop()
	retired := 0
	for {
		retiredBefore := retired
		retired = s.lockedOutCount()
		key := s.tlsTickets.rotate(retired > retiredBefore) // a retired node knows the old key
		before := members
		members = map[string]progress{}
		for _, peer := range s.cfg.Node.Peers() {
			if peer.ID == s.cfg.Node.ID() || peer.APIAddress == "" {
				continue
			}
			p := before[peer.ID]
			if p.shared != key && !time.Now().Before(p.retry) {
				if err := s.exchangeTicketKeys(peer.APIAddress); err != nil {
					s.cfg.Logger.Debug("failed to share the TLS session ticket keys", "node", peer.ID, "error", err)
					p.pause = min(cmp.Or(2*p.pause, ticketKeyCheck), ticketKeyRetry)
					p.retry = time.Now().Add(p.pause)
				} else {
					p = progress{shared: key}
				}
			}
			members[peer.ID] = p
		}
		select {
		case <-s.stopping:
			return
		case <-tick.C:
		}
	}
}

// lockedOutCount returns how many retired nodes are no longer members.
func (s *Server) lockedOutCount() (count int) {
	for _, id := range s.cfg.Node.ReadStale(func(*lease.Ledger) {}).Retired.IDs() {
		if s.cfg.Node.LockedOut(id) {
			count++
		}
	}
	return count
}

func (s *Server) exchangeTicketKeys(address string) error {
	ctx, cancel := context.WithTimeout(context.Background(), peerPingTimeout)
	defer cancel()
	body, _ := json.Marshal(s.tlsTickets.merge(nil))
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+address+ticketKeysPath, bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set(ticketSenderHeader, s.cfg.Node.ID())
	response, err := (&http.Transport{TLSClientConfig: s.cfg.PeerTLS(), DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("the node responded with %s", response.Status)
	}
	var theirs []sharedTicketKey
	if err := json.NewDecoder(io.LimitReader(response.Body, gateway.MaxBody)).Decode(&theirs); err != nil {
		return err
	}
	s.tlsTickets.merge(theirs)
	return nil
}

// serveTicketKeys is the other side of exchangeTicketKeys. It refuses resumed TLS sessions, because someone with an old
// key could otherwise forge a ticket and obtain the newer keys.
func (s *Server) serveTicketKeys(w http.ResponseWriter, r *http.Request) {
	var theirs []sharedTicketKey
	if conn := listener.PeerOf(r.Context()); conn == nil || !conn.Secure || conn.Resumed || !s.auth.IsMember(conn) ||
		s.cfg.Node.LockedOut(r.Header.Get(ticketSenderHeader)) {
		gateway.WriteError(w, r, s.errorStatus(apierror.Forbidden("only the nodes of this cluster may exchange session ticket keys")).Err())
	} else if err := json.NewDecoder(r.Body).Decode(&theirs); err != nil {
		gateway.WriteError(w, r, s.errorStatus(apierror.Invalid("the request body is not a list of session ticket keys")).Err())
	} else {
		_ = json.NewEncoder(w).Encode(s.tlsTickets.merge(theirs))
	}
}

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
