package transport

import (
	"bytes"
	"io"
	"net"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/memberlist"
)

// gossipPort wraps memberlist's transport to limit incoming traffic. It limits the number of connections, their rate
// and their length in bytes, as well as the rate and size of packets. Excess traffic is dropped before memberlist
// buffers or decrypts it.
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

// listenGossip opens the TCP and UDP ports configured in mc. Port 0 picks a free port.
func listenGossip(mc *memberlist.Config, m *Metrics) (*gossipPort, error) {
	inner, err := memberlist.NewNetTransport(&memberlist.NetTransportConfig{
		BindAddrs: []string{mc.BindAddr}, BindPort: mc.BindPort, Logger: mc.Logger})
	// The kernel picks a port that is free for TCP, but it may be in use for UDP, so retry.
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

// StreamCh and PacketCh give memberlist the connections and packets that passed the limits.
func (d *gossipPort) StreamCh() <-chan net.Conn           { return d.streams }
func (d *gossipPort) PacketCh() <-chan *memberlist.Packet { return d.packets }

// Shutdown stops the inner transport before the goroutines that filter its traffic. The inner transport cannot stop
// until those goroutines have received all pending traffic.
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
			p.Buf = bytes.Clone(p.Buf) // release the 64 KiB read buffer, because a thousand packets may be queued
			select {
			case d.packets <- p:
			case <-d.stop:
				return
			}
		}
	}
}

// gossipStream is a connection whose reads fail after maxGossipStream bytes.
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
