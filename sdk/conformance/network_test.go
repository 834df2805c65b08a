package conformance_test

import (
	"fmt"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
)

// tcpRelay forwards connections to one node. While cut is set, it drops all data but keeps the connections open.
type tcpRelay struct {
	address string
	cut     atomic.Bool
}

func startTCPRelay(t *testing.T, node string) *tcpRelay {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { listener.Close() })
	c := &tcpRelay{address: listener.Addr().String()}
	go func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", node)
			if err != nil {
				near.Close()
				continue
			}
			go c.carry(near, far)
			go c.carry(far, near)
		}
	}()
	return c
}

func (c *tcpRelay) carry(from, to net.Conn) {
	defer to.Close()
	buffer, broken := make([]byte, 4096), false
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		if broken = broken || c.cut.Load(); !broken {
			_, _ = to.Write(buffer[:n]) // the goroutine for the other direction detects a closed connection
		}
	}
}

// unreachableServerEnv returns a SEATKEEPER_ADDR setting for a port that refuses connections, because it is bound but
// not listening.
func unreachableServerEnv(t *testing.T) string {
	socket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	must(t, err)
	t.Cleanup(func() { syscall.Close(socket) })
	must(t, syscall.Bind(socket, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	bound, err := syscall.Getsockname(socket)
	must(t, err)
	return fmt.Sprint("SEATKEEPER_ADDR=127.0.0.1:", bound.(*syscall.SockaddrInet4).Port)
}
