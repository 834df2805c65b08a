// Package dns resolves host names and connects to them, even if DNS is slow or down.
//
// A resolver typically waits five seconds for a silent name server before it tries the next one. That is longer than most
// of our timeouts, so a lookup continues when its caller gives up, and the next caller shares it. The process also
// remembers the last addresses of each name, and uses them while DNS is slow or fails.
package dns

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"
)

const (
	// Patience is how long a command without a deadline waits for a lookup. It allows for two silent name servers.
	Patience = 15 * time.Second
	// lookupTimeout limits a lookup, regardless of who is waiting for it.
	lookupTimeout = 30 * time.Second
	// freshWait is how long a lookup may take before the last known addresses are used. It is shorter than an election.
	freshWait = 100 * time.Millisecond
	// maxNames limits the remembered names. It far exceeds the number of nodes and load balancers that a process contacts.
	maxNames = 1024
)

// A resolver holds the latest lookup of each name.
type resolver struct {
	query func(ctx context.Context, host string) ([]net.IPAddr, error)

	mu     sync.Mutex
	latest map[string]*lookup
}

var system = &resolver{latest: map[string]*lookup{}, query: func(ctx context.Context, host string) ([]net.IPAddr, error) {
	return net.DefaultResolver.LookupIPAddr(ctx, host)
}}

type lookup struct {
	began     time.Time
	lastKnown []string
	lastErr   error // of the previous lookup
	done      chan struct{}
	// These fields are set before done is closed. If DNS has failed, ips is lastKnown.
	ips []string
	err error
}

// Lookup returns the IP addresses of a host, which the caller must not modify. If DNS fails or is slow, it returns the
// last known addresses. If DNS says that the name does not exist, Lookup returns them together with the error, because
// Go reports the same error for a short name while the zone of its search domain is down.
func Lookup(ctx context.Context, host string) ([]string, error) { return system.lookup(ctx, host) }

// Refresh looks up the host of a host:port address in the background.
func Refresh(address string) {
	if host, _, _ := net.SplitHostPort(address); isName(host) {
		system.start(host)
	}
}

func isName(host string) bool {
	_, err := netip.ParseAddr(host)
	return host != "" && err != nil
}

func (r *resolver) lookup(ctx context.Context, host string) ([]string, error) {
	if !isName(host) {
		return []string{host}, nil
	}
	l := r.start(host)
	var slow <-chan time.Time
	if l.lastKnown != nil {
		slow = time.After(freshWait - time.Since(l.began))
	}
	select {
	case <-l.done:
		return l.ips, l.err
	case <-slow:
		return l.lastKnown, l.lastErr
	case <-ctx.Done():
		return nil, &net.DNSError{Name: host, Err: "no response from DNS", UnwrapErr: ctx.Err(), IsTimeout: true}
	}
}

// start returns the running lookup of a name, and starts one if there is none.
func (r *resolver) start(host string) *lookup {
	r.mu.Lock()
	defer r.mu.Unlock()
	l := &lookup{began: time.Now(), done: make(chan struct{})}
	if previous := r.latest[host]; previous != nil {
		select {
		case <-previous.done:
			l.lastKnown = previous.ips
			l.lastErr = previous.err
		default:
			return previous
		}
	} else if len(r.latest) >= maxNames {
		clear(r.latest)
	}
	r.latest[host] = l
	go r.run(l, host)
	return l
}

func (r *resolver) run(l *lookup, host string) {
	defer close(l.done)
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	found, err := r.query(ctx, host)
	for _, ip := range found {
		l.ips = append(l.ips, ip.String())
	}
	if err != nil {
		l.ips = l.lastKnown
	}
	if failure, ok := errors.AsType[*net.DNSError](err); l.ips == nil || ok && failure.IsNotFound {
		l.err = err
	}
}
