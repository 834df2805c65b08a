package dns

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// response is how a mock name server responds, and after what time.
type response struct {
	delay time.Duration
	ip    string
	err   error
}

func mockResolver(next *atomic.Pointer[response]) *resolver {
	return &resolver{latest: map[string]*lookup{}, query: func(ctx context.Context, _ string) ([]net.IPAddr, error) {
		r := next.Load()
		select {
		case <-time.After(r.delay):
		case <-ctx.Done():
			return nil, &net.DNSError{IsTimeout: true}
		}
		if r.err != nil {
			return nil, r.err
		}
		return []net.IPAddr{{IP: net.ParseIP(r.ip)}}, nil
	}}
}

func TestSlowLookupOutlastsCallersThatGiveUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var next atomic.Pointer[response]
		next.Store(&response{delay: 5 * time.Second, ip: "192.0.2.1"})
		r := mockResolver(&next)
		for _, wantFailure := range []bool{true, true, false} {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			if ips, err := r.lookup(ctx, "node"); errors.Is(err, context.DeadlineExceeded) != wantFailure {
				t.Fatalf("got %v and %v, want a failure: %v", ips, err, wantFailure)
			}
		}
	})
}

func TestLastKnownAddressIsUsedAfterAnyFailedOrSlowLookup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var next atomic.Pointer[response]
		r := mockResolver(&next)
		failure := response{err: &net.DNSError{IsTemporary: true}}
		notFound := response{err: &net.DNSError{IsNotFound: true}}
		for _, step := range []struct {
			name string
			response
			want    []string
			wantErr bool
		}{
			{"a failure without a known address", failure, nil, true},
			{"the first lookup", response{ip: "192.0.2.1"}, []string{"192.0.2.1"}, false},
			{"a changed record", response{ip: "192.0.2.2"}, []string{"192.0.2.2"}, false},
			{"a failure", failure, []string{"192.0.2.2"}, false},
			{"no response", response{delay: time.Hour}, []string{"192.0.2.2"}, false},
			{"a slow response", response{delay: 5 * time.Second, ip: "192.0.2.3"}, []string{"192.0.2.2"}, false},
			{"a failure after a slow response", failure, []string{"192.0.2.3"}, false},
			{"no such host", notFound, []string{"192.0.2.3"}, true},
			{"no such host, slowly", response{delay: 5 * time.Second, err: notFound.err}, []string{"192.0.2.3"}, true},
			{"an error of another type", response{err: errors.New("failed")}, []string{"192.0.2.3"}, false},
			{"a restored record", response{ip: "192.0.2.4"}, []string{"192.0.2.4"}, false},
		} {
			next.Store(&step.response)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if ips, err := r.lookup(ctx, "node"); !slices.Equal(ips, step.want) || (err != nil) != step.wantErr {
				t.Errorf("%s: got %v and %v, want %v and an error: %v", step.name, ips, err, step.want, step.wantErr)
			}
			time.Sleep(2 * lookupTimeout)
		}
	})
}

func TestDialConnectsToTheLastKnownAddressOfANameThatIsNotFound(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	var next atomic.Pointer[response]
	defer func(r *resolver) { system = r }(system)
	system = mockResolver(&next)
	_, port, _ := net.SplitHostPort(listener.Addr().String())
	for _, r := range []response{{ip: "127.0.0.1"}, {err: &net.DNSError{IsNotFound: true}}} {
		next.Store(&r)
		conn, err := Dial(t.Context(), &net.Dialer{}, "node:"+port)
		if err != nil {
			t.Fatal(err)
		}
		conn.Close()
	}
}

func TestDialPassesOverAddressesThatFailOrAreSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refused := errors.New("refused")
		working, _ := net.Pipe()
		dial := func(ctx context.Context, ip string) (net.Conn, error) {
			switch ip {
			case "silent":
				<-ctx.Done()
				return nil, ctx.Err()
			case "refusing":
				return nil, refused
			}
			return working, nil
		}
		if conn, err := dialFirst(t.Context(), []string{"silent", "refusing", "working"}, dial); conn != working {
			t.Errorf("got %v, want the connection to the last address", err)
		}
		if _, err := dialFirst(t.Context(), []string{"refusing", "refusing"}, dial); !errors.Is(err, refused) {
			t.Errorf("got %v, want %v", err, refused)
		}
	})
}
