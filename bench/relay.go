package bench

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"time"
)

// relayChunk is the size of one read, and relayChunks is how many chunks may be in flight in one direction.
const relayChunk, relayChunks = 64 << 10, 1024

// ServeRelays simulates the distance between nodes with TCP relays. It reads a JSON list of target addresses from in, and
// writes the list of their relays' addresses to out. It then reads round-trip times, which also apply to open
// connections, until in is closed.
func ServeRelays(in io.Reader, out io.Writer) error {
	orders := json.NewDecoder(in)
	var targets, addresses []string
	if err := orders.Decode(&targets); err != nil {
		return err
	}
	var n network
	for _, target := range targets {
		host, _, err := net.SplitHostPort(target)
		if err != nil {
			return err
		}
		l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
		if err != nil {
			return err
		}
		defer l.Close()
		go n.accept(l, target)
		addresses = append(addresses, l.Addr().String())
	}
	if err := json.NewEncoder(out).Encode(addresses); err != nil {
		return err
	}
	for {
		var roundTrip time.Duration
		err := orders.Decode(&roundTrip)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		n.roundTrip.Store(int64(roundTrip))
	}
}

// network holds the round-trip time that all relays share.
type network struct{ roundTrip atomic.Int64 }

func (n *network) accept(l net.Listener, target string) {
	for {
		near, err := l.Accept()
		if err != nil {
			return
		}
		go n.connect(near, target)
	}
}

func (n *network) connect(near net.Conn, target string) {
	far, err := net.DialTimeout("tcp", target, callBound)
	if err != nil {
		_ = near.Close()
		return
	}
	go n.forward(near, far)
	n.forward(far, near)
}

// forward copies one direction of a connection, and delays each chunk by half of the round-trip time.
func (n *network) forward(from, to net.Conn) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	chunks := make(chan chunk, relayChunks)
	go func() {
		defer close(chunks)
		buffer := make([]byte, relayChunk)
		for {
			size, err := from.Read(buffer)
			if err != nil {
				return
			}
			chunks <- chunk{bytes.Clone(buffer[:size]), time.Now().Add(time.Duration(n.roundTrip.Load() / 2))}
		}
	}()
	for c := range chunks {
		time.Sleep(time.Until(c.due))
		if _, err := to.Write(c.data); err != nil {
			_ = from.Close() // stops the reader
		}
	}
	_ = to.Close()
}
