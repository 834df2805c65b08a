package transport

import "golang.org/x/sys/unix"

// sendQueue returns how many bytes written to a TCP socket the peer has not acknowledged, or 0 if that is unknown.
func sendQueue(fd uintptr) int {
	bytes, err := unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_NWRITE)
	if err != nil {
		return 0
	}
	return bytes
}
