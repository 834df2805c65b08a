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
		loopback   bool
		want       int
	}{
		"Ethernet":                  {[]net.Interface{lo, ethernet}, false, 1500},
		"jumbo frames":              {[]net.Interface{lo, jumbo, ethernet}, false, 9000},
		"an interface that is down": {[]net.Interface{ethernet, {MTU: 9000}}, false, 1500},
		"a peer on loopback":        {[]net.Interface{lo, ethernet}, true, maxProbePadding},
		"unknown interfaces":        {nil, false, maxProbePadding},
	} {
		if got := probePadding(c.interfaces, c.loopback); got != c.want {
			t.Errorf("%s: %d bytes, want %d", name, got, c.want)
		}
	}
}
