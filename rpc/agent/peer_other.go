//go:build !linux && !darwin

package agent

import (
	"errors"
	"net"
)

// peerOf always fails on this platform, where the agent must listen on a TCP port with a bearer token.
func peerOf(*net.UnixConn) (caller, error) {
	return caller{}, errors.New("this system does not say who is at the other end of a socket")
}
