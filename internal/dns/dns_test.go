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

func TestLastKnownAddressIsUsedOnlyWhileDNSFailsOrIsSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var next atomic.Pointer[response]
		r := mockResolver(&next)
		failure := response{err: &net.DNSError{IsTemporary: true}}
		for _, step := range []struct {
			name string
			response
			want []string
		}{
			{"the first lookup", response{ip: "192.0.2.1"}, []string{"192.0.2.1"}},
			{"a changed record", response{ip: "192.0.2.2"}, []string{"192.0.2.2"}},
			{"a failure", failure, []string{"192.0.2.2"}},
			{"no response", response{delay: time.Hour}, []string{"192.0.2.2"}},
			{"a slow response", response{delay: 5 * time.Second, ip: "192.0.2.3"}, []string{"192.0.2.2"}},
			{"a failure after a slow response", failure, []string{"192.0.2.3"}},
			{"a deleted record", response{err: &net.DNSError{IsNotFound: true}}, nil},
			{"a failure after the deletion", failure, nil},
		} {
			next.Store(&step.response)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if ips, err := r.lookup(ctx, "node"); !slices.Equal(ips, step.want) || (err == nil) != (step.want != nil) {
				t.Errorf("%s: got %v and %v, want %v", step.name, ips, err, step.want)
			}
			time.Sleep(2 * lookupTimeout)
		}
	})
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
