package rpctest

import (
	"io"
	"net"
	"time"
)

type slowConn struct {
	net.Conn
	delayed *io.PipeReader
}

func (c slowConn) Read(b []byte) (int, error) { return c.delayed.Read(b) }

func (c slowConn) Close() error {
	_ = c.delayed.Close()
	return c.Conn.Close()
}

// delayIncoming adds latency to a connection. The delays of consecutive reads overlap, so a round trip takes the same
// time however the scheduler splits a response.
func delayIncoming(conn net.Conn, delay time.Duration) net.Conn {
	r, w := io.Pipe()
	deliveries := make(chan func(), 1024)
	go func() {
		for deliver := range deliveries {
			deliver()
		}
	}()
	go func() {
		defer close(deliveries)
		for {
			data := make([]byte, 4096)
			n, err := conn.Read(data)
			due := time.Now().Add(delay)
			deliveries <- func() {
				time.Sleep(time.Until(due))
				_, _ = w.Write(data[:n]) // fails only after Close
				if err != nil {
					_ = w.CloseWithError(err)
				}
			}
			if err != nil {
				return
			}
		}
	}()
	return slowConn{conn, r}
}
