package client

import (
	"os"
	"slices"
	"sync/atomic"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/route"
)

// This file reads the saved connection again while a program runs. The client takes its access token and CAs if the cluster
// refuses the token, or the client refuses the cluster's certificate. It takes its addresses if no node responds.

// access is what a connection uses to identify the client and the cluster. Only reported ever changes.
type access struct {
	given     Config // the settings that the other fields come from
	token     string
	trust     connection.Trust
	transport credentials.TransportCredentials
	// epoch starts at 1, and grows whenever the client turns to other CAs, which may belong to another cluster. A
	// session's secret is sent only over connections of the epoch in which the session was opened.
	epoch uint64
	// reported is the cluster ID that the client's servers last reported, if any.
	reported atomic.Pointer[string]
}

// cluster returns the ID of the client's cluster, or "". The servers know it better than the client's own string, because a
// restore can change the ID.
func (a *access) cluster() string {
	if reported := a.reported.Load(); reported != nil {
		return *reported
	}
	return a.trust.Cluster
}

// errOtherEpoch makes a session continue with a new ID and secret.
func errOtherEpoch() *Error {
	return &Error{Reason: lease.SessionUnknown, Message: "the saved connection now names another CA, so the session cannot continue"}
}

// newAccess returns the access of a configuration. The second result is nil without TLS.
func (c *Client) newAccess(given Config) (a *access, secure *tlsCredentials, err error) {
	if err := given.Validate(); err != nil {
		return nil, nil, err
	}
	cfg, _ := given.withoutString()
	a = &access{given: given, token: cfg.Token, trust: cfg.trust, transport: insecure.NewCredentials(), epoch: 1}
	if endpoints, _ := cfg.endpoints(); endpoints[0].Secure {
		secure, err = newTLSCredentials(cfg, c.priority)
		a.transport = secure
	}
	return a, secure, err
}

// savedConnection returns the connection that is saved now, unless it may belong to another cluster. A string from an option
// or a variable overrides a saved connection that is older than the client, which may be for a copy of the cluster.
func (c *Client) savedConnection(own *access) (saved connection.String, ok bool) {
	if !c.cfg.found.read {
		return connection.String{}, false
	}
	text, path, _ := connection.Find(c.cfg.savedFiles(os.LookupEnv)...)
	saved, err := connection.Parse(text)
	info, statErr := os.Stat(path)
	if err != nil || statErr != nil || !c.usesSaved && info.ModTime().Before(c.recall.started) {
		return connection.String{}, false
	}

	knowsCA := own.trust.Pinned() && own.trust.SharesCA(saved.Trust)
	knowsAddress := slices.ContainsFunc(saved.Addresses, func(address string) bool {
		e, err := route.ParseAddress(address)
		return err == nil && c.routes.Knows(e.HostPort)
	})
	same := saved.Cluster == own.cluster() && (knowsCA || knowsAddress)
	// A cluster that was reinstalled with a new CA cannot report its ID until the client trusts that CA.
	reinstalled := knowsAddress && !slices.Equal(saved.Fingerprints, own.trust.Fingerprints)
	if saved.Cluster == "" || !same && !reinstalled {
		return connection.String{}, false
	}
	return saved, true
}

// renewsAccess reports whether an attempt failed because of its access token or the server's certificate, and the
// client now has others to try.
func (c *Client) renewsAccess(v verdict) bool {
	if v.err == nil || v.access == nil {
		return false
	}
	if v.err.Reason != Unauthenticated && (v.err.Reason != Unreachable || !connection.Classify(v.err.Message).TLS) {
		return false
	}
	if next := c.nextAccess(v.access); next != nil {
		c.links.replaceAccess(v.access, next)
	}
	return c.links.access.Load() != v.access
}

// nextAccess returns the access that the token file and the saved connection give now, or nil if that is the old one.
func (c *Client) nextAccess(old *access) *access {
	cfg := old.given
	if cfg.Token != "" && cfg.Token == cfg.found.fileToken && cfg.readToken(environment{lookup: os.LookupEnv, prefix: cfg.EnvPrefix}) != nil {
		return nil
	}
	if c.usesSaved {
		current, _ := connection.Parse(cfg.Addresses...)
		if saved, ok := c.savedConnection(old); ok && (saved.Tenant == current.Tenant || saved.Tenant == c.cfg.Tenant) {
			cfg.Addresses = []string{saved.Encode()}
		}
	}

	if now, _ := cfg.withoutString(); now.Token == old.token && slices.Equal(now.trust.Fingerprints, old.trust.Fingerprints) {
		return nil
	}
	next, secure, err := c.newAccess(cfg)
	if err != nil || (secure == nil) != (c.tls == nil) {
		return nil
	}
	next.epoch = old.epoch
	if !next.trust.SharesCA(old.trust) {
		next.epoch++
	}
	return next
}

// replaceAccess makes all further requests use new connections with the next access, unless the old one has already
// been replaced.
func (l *links) replaceAccess(old, next *access) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.access.CompareAndSwap(old, next) {
		return
	}
	for addr, k := range l.byAddr {
		l.retire(addr, k)
	}
}
