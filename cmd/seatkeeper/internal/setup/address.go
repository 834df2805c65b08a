package setup

import (
	"context"
	"net"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

// ownNames returns the names of this host, so that clients can use them although the node advertises an IP address.
func ownNames(ctx context.Context) []string {
	name := strings.ToLower(config.OSHost())
	return slices.DeleteFunc([]string{name, strings.ToLower(fullName(ctx, name))}, func(name string) bool { return !config.IsDNSName(name) })
}

// ownAddress returns the source address of this host's default route, or else its only address. An IP address is a safer
// default than the host name, which other hosts may be unable to resolve.
func ownAddress() (string, error) {
	// Connecting a UDP socket selects a route without sending anything. These addresses are reserved for documentation.
	for _, remote := range []string{"192.0.2.1:9", "[2001:db8::1]:9"} {
		if conn, err := net.Dial("udp", remote); err == nil {
			ip := conn.LocalAddr().(*net.UDPAddr).IP
			conn.Close()
			if ip.IsGlobalUnicast() {
				return ip.String(), nil
			}
		}
	}
	all, _ := net.InterfaceAddrs() // without addresses, the user has to give one
	var found []string
	for _, a := range all {
		if network, ok := a.(*net.IPNet); ok && network.IP.IsGlobalUnicast() {
			found = append(found, network.IP.String())
		}
	}
	switch len(found) {
	case 0:
		return "", cli.Usagef("this host has no network address: connect it, or give its address with --advertise")
	case 1:
		return found[0], nil
	}
	return "", cli.Usagef("this host has several addresses (%s): give the one that clients and other nodes can reach with --advertise", strings.Join(found, ", "))
}
