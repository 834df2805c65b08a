package transport

import (
	"net"
	"testing"
)

func TestNetworkProbeIsPaddedToTheLargestInterfaceMTU(t *testing.T) {
	lo := net.Interface{MTU: 65536, Flags: net.FlagUp | net.FlagLoopback}
	ethernet, jumbo := net.Interface{MTU: 1500, Flags: net.FlagUp}, net.Interface{MTU: 9000, Flags: net.FlagUp}
	for name, c := range map[string]struct {
		interfaces []net.Interface
		want       int
	}{
		"Ethernet":                  {[]net.Interface{lo, ethernet}, 1500},
		"jumbo frames":              {[]net.Interface{lo, jumbo, ethernet}, 9000},
		"an interface that is down": {[]net.Interface{ethernet, {MTU: 9000}}, 1500},
		"only loopback":             {[]net.Interface{lo}, 1500},
		"larger than jumbo frames":  {[]net.Interface{{MTU: 65520, Flags: net.FlagUp}}, maxProbePadding},
		"unknown interfaces":        {nil, 1500},
	} {
		if got := probePadding(c.interfaces); got != c.want {
			t.Errorf("%s: %d bytes, want %d", name, got, c.want)
		}
	}
}
