package dns

import (
	"cmp"
	"context"
	"net"
	"time"
)

// stagger is how long one address may take to connect before the next is tried as well. The value follows RFC 8305.
const stagger = 250 * time.Millisecond

// Dial opens a TCP connection to host:port. Only ctx limits the lookup, and the dialer's timeout starts after it.
func Dial(ctx context.Context, tcp *net.Dialer, address string) (net.Conn, error) {
	host, port, _ := net.SplitHostPort(address)
	if !isName(host) {
		return tcp.DialContext(ctx, "tcp", address)
	}
	ips, err := Lookup(ctx, host)
	if len(ips) == 0 {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: cmp.Or[error](err, &net.AddrError{Err: "no address found", Addr: host})}
	}
	return dialFirst(ctx, ips, func(ctx context.Context, ip string) (net.Conn, error) {
		return tcp.DialContext(ctx, "tcp", net.JoinHostPort(ip, port))
	})
}

// dialFirst returns the first connection that succeeds, or else the first error. It tries the next address whenever an
// attempt has failed or is slow.
func dialFirst(ctx context.Context, ips []string, dial func(ctx context.Context, ip string) (net.Conn, error)) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		conn net.Conn
		err  error
	}
	results := make(chan result)
	decided := make(chan struct{})
	defer close(decided)
	try := func(ip string) {
		conn, err := dial(ctx, ip)
		select {
		case results <- result{conn, err}:
		case <-decided:
			if err == nil {
				_ = conn.Close()
			}
		}
	}
	var firstErr error
	for started, failed := 0, 0; failed < len(ips); {
		var slow <-chan time.Time
		if started < len(ips) {
			go try(ips[started])
			started++
			slow = time.After(stagger)
		}
		select {
		case r := <-results:
			if r.err == nil {
				return r.conn, nil
			}
			firstErr = cmp.Or(firstErr, r.err)
			failed++
		case <-slow:
		}
	}
	return nil, firstErr
}
