//go:build !linux && !darwin

package agent

import (
	"errors"
	"net"
)

// peerOf always fails on this platform, where the agent must listen on a TCP port with a bearer token.
func peerOf(*net.UnixConn) (caller, error) {
	return caller{}, errors.New("this platform does not support peer credentials on Unix sockets: listen on a TCP port instead")
}
