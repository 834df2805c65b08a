package client

import (
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/connection"
)

func TestAddressWithoutSchemeUsesTLSIfTheAccessTokenWouldLeaveTheHost(t *testing.T) {
	inString := func(token string) []string {
		return []string{connection.String{Addresses: []string{"node-1:7800"}, Token: token}.Encode()}
	}
	for name, c := range map[string]struct {
		cfg  Config
		want bool
	}{
		"a name":                   {Config{Addresses: []string{"node-1"}, Token: "t"}, true},
		"port@host":                {Config{Addresses: []string{"7800@192.0.2.1"}, Token: "t"}, true},
		"loopback and a name":      {Config{Addresses: []string{"127.0.0.1", "node-1"}, Token: "t"}, true},
		"loopback through a proxy": {Config{Addresses: []string{"127.0.0.1"}, Token: "t", Proxy: "http://proxy"}, true},
		"a string and a CA":        {Config{Addresses: inString("t"), CACert: "ca.pem"}, true},
		"no token":                 {Config{Addresses: []string{"node-1"}}, false},
		"http://":                  {Config{Addresses: []string{"HTTP://node-1"}, Token: "t"}, false},
		"loopback":                 {Config{Addresses: []string{"LocalHost", "[::1]:1", "127.0.0.2"}, Token: "t", Proxy: ProxyNone}, false},
		"the default address":      {Config{Token: "t"}, false},
		"a string with a token":    {Config{Addresses: inString("t")}, false},
		"a string and a token":     {Config{Addresses: inString(""), Token: "t"}, false},
	} {
		client, err := New(c.cfg)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if got := client.tls != nil; got != c.want {
			t.Errorf("%s: TLS is %v, want %v", name, got, c.want)
		}
		closeNow(client)
	}
	if (Config{Addresses: []string{"http://node-1", "node-2"}, Token: "t"}).Validate() == nil {
		t.Error("http:// in one address allows plain text for another")
	}
}

func TestAccessTokenFollowsARedirectFromLoopbackOnlyIfTheAddressSaysHTTP(t *testing.T) {
	for address, follows := range map[string]bool{"127.0.0.1:7800": false, "http://127.0.0.1:7800": true} {
		bubble(t, func(t *testing.T) {
			f := newFake(t, "node-1:7800", "127.0.0.1:7800")
			f.forwarding = true
			cfg := f.config()
			cfg.Addresses = []string{address}
			_, s := f.open(t, cfg, SessionConfig{})
			mustCheckout(t, s, "cad")
			time.Sleep(6 * time.Minute) // the session learns the members
			mustCheckout(t, s, "mesh")

			f.set(func() { f.nodes["127.0.0.1:7800"].down = true })
			f.nodes["127.0.0.1:7800"].srv.Stop()
			time.Sleep(2 * time.Minute) // the heartbeats try all known members
			f.set(func() {
				if dialed := f.nodes["node-1:7800"].dials > 0; dialed != follows {
					t.Errorf("%s: the leader on another host was dialed: %v", address, dialed)
				}
			})
		})
	}
}
