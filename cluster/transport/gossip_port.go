package transport

import (
	"bytes"
	"io"
	"net"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/memberlist"
)

// gossipPort is memberlist's own transport with a bound on what comes in: connections,
// their rate and length, packets, their rate and size. What is beyond is dropped before
// memberlist keeps or decrypts any of it.
type gossipPort struct {
	*memberlist.NetTransport
	metrics *Metrics

	connections, packetRate rateLimit
	open                    atomic.Int64
	streams                 chan net.Conn
	packets                 chan *memberlist.Packet
	stop                    chan struct{}
	once                    sync.Once
}

// listenGossip opens the ports that mc names; port 0 picks a free one.
func listenGossip(mc *memberlist.Config, m *Metrics) (*gossipPort, error) {
	inner, err := memberlist.NewNetTransport(&memberlist.NetTransportConfig{
		BindAddrs: []string{mc.BindAddr}, BindPort: mc.BindPort, Logger: mc.Logger})
	// The kernel picks the port for TCP alone: somebody may have it for UDP.
	for range 9 {
		if err == nil || mc.BindPort != 0 {
			break
		}
		inner, err = memberlist.NewNetTransport(&memberlist.NetTransportConfig{
			BindAddrs: []string{mc.BindAddr}, Logger: mc.Logger})
	}
	if err != nil {
		return nil, err
	}
	if mc.BindPort == 0 {
		mc.BindPort = inner.GetAutoBindPort()
		mc.AdvertisePort = mc.BindPort
	}
	d := &gossipPort{NetTransport: inner, metrics: m,
		connections: rateLimit{most: gossipPerSecond}, packetRate: rateLimit{most: packetsPerSecond},
		streams: make(chan net.Conn), packets: make(chan *memberlist.Packet), stop: make(chan struct{})}
	go d.filterStreams()
	go d.filterPackets()
	return d, nil
}

// StreamCh and PacketCh are what memberlist reads.
func (d *gossipPort) StreamCh() <-chan net.Conn           { return d.streams }
func (d *gossipPort) PacketCh() <-chan *memberlist.Packet { return d.packets }

// Shutdown stops the filters last, because the inner transport waits for them to take what it has.
func (d *gossipPort) Shutdown() error {
	err := d.NetTransport.Shutdown()
	d.once.Do(func() { close(d.stop) })
	return err
}

func (d *gossipPort) reject(port, limit string) {
	d.metrics.refused.WithLabelValues(port, limit).Inc()
}

func (d *gossipPort) filterStreams() {
	for {
		var conn net.Conn
		select {
		case conn = <-d.NetTransport.StreamCh():
		case <-d.stop:
			return
		}
		switch {
		case !d.connections.allow(conn.RemoteAddr()):
			d.reject("gossip", "rate")
			_ = conn.Close()
		case d.open.Load() >= maxGossipStreams:
			d.reject("gossip", "count")
			_ = conn.Close()
		default:
			d.metrics.open.WithLabelValues("gossip").Set(float64(d.open.Add(1)))
			select {
			case d.streams <- &gossipStream{Conn: conn, d: d, left: maxGossipStream}:
			case <-d.stop:
				_ = conn.Close()
				return
			}
		}
	}
}

func (d *gossipPort) filterPackets() {
	for {
		var p *memberlist.Packet
		select {
		case p = <-d.NetTransport.PacketCh():
		case <-d.stop:
			return
		}
		switch {
		case !d.packetRate.allow(p.From):
			d.reject("packets", "rate")
		case len(p.Buf) > maxGossipPacket:
			d.reject("packets", "size")
		default:
			p.Buf = bytes.Clone(p.Buf) // it came in a buffer of 64 KiB, and a thousand may wait
			select {
			case d.packets <- p:
			case <-d.stop:
				return
			}
		}
	}
}

// gossipStream ends when too much was sent on it.
type gossipStream struct {
	net.Conn
	d    *gossipPort
	left int
	once sync.Once
}

func (c *gossipStream) Read(p []byte) (int, error) {
	if c.left <= 0 {
		c.d.reject("gossip", "size")
		return 0, io.ErrUnexpectedEOF
	}
	n, err := c.Conn.Read(p[:min(len(p), c.left)])
	c.left -= n
	return n, err
}

func (c *gossipStream) Close() error {
	c.once.Do(func() { c.d.metrics.open.WithLabelValues("gossip").Set(float64(c.d.open.Add(-1))) })
	return c.Conn.Close()
}
