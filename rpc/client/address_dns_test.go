package client

import (
	"context"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"
)

// behindName returns a configuration whose only address is a DNS name that resolves to the given IP addresses. Dialing the name
// itself reaches the first IP address. The client cannot use the addresses in the cluster's member list, as is the case when
// the API has its own TLS certificate.
func (f *fakeCluster) behindName(records *atomic.Pointer[[]string]) Config {
	cfg := f.config("licenses:1")
	cfg.Forward = true
	cfg.resolve = func(context.Context, string) (ips []netip.Addr, err error) {
		for _, ip := range *records.Load() {
			ips = append(ips, netip.MustParseAddr(ip))
		}
		return ips, nil
	}
	cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		if addr = dialTarget(ctx, addr); addr == "licenses:1" {
			addr = (*records.Load())[0] + ":1"
		}
		return f.dial(ctx, addr)
	}
	return cfg
}

func TestClientTriesEveryIPAddressOfADNSName(t *testing.T) {
	for name, fault := range map[string]func(*fakeNode){
		"the first node cannot forward":    func(*fakeNode) {},
		"the first node drops all packets": func(n *fakeNode) { n.blackhole = true },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				f := newFake(t, "10.0.0.2:1", "10.0.0.1:1", "10.0.0.3:1")
				fault(f.nodes["10.0.0.1:1"])
				var records atomic.Pointer[[]string]
				records.Store(&[]string{"10.0.0.1", "10.0.0.2"})
				began := time.Now()
				_, s := f.open(t, f.behindName(&records), SessionConfig{})
				l := mustCheckout(t, s, "cad")
				if took := time.Since(began); took >= DefaultAttemptTimeout {
					t.Errorf("the checkout took %v of simulated time", took)
				}

				records.Store(&[]string{"10.0.0.1", "10.0.0.2", "10.0.0.3"})
				f.set(func() { f.leader = "10.0.0.3:1" })
				time.Sleep(time.Hour)
				wantState(t, l, Active)
			})
		})
	}
}
