package transport

import (
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Limits of the Raft and gossip ports, which only other nodes should reach. The limits bound the resources that an
// attacker can consume. Even the largest cluster uses only about a tenth of each limit.
const (
	// maxRaftPeers limits the incoming Raft connections that have sent a valid first line (the greeting). A node has up
	// to eight peers. Each peer keeps raftPool idle connections, a few active ones, and queryPoolSize connections for
	// status queries. Raft allocates 300 KiB per connection.
	maxRaftPeers = 256
	// maxRaftUngreeted limits the connections that have not sent a greeting yet. At the limit, the oldest of these
	// connections is closed. A real peer sends its greeting immediately, so silent connections cannot lock it out.
	maxRaftUngreeted = 128
	// maxGossipStreams limits gossip's TCP connections. Gossip uses TCP for joins, for a full state exchange with a
	// peer every 30 seconds, and for probes when UDP fails. Each connection lasts at most gossipTimeout.
	maxGossipStreams = 64
	// maxGossipStream limits the bytes read from one gossip connection, because they are buffered before they are
	// authenticated. A full state exchange needs about 700 bytes per member.
	maxGossipStream = 256 << 10
	// maxGossipPacket limits the size of a packet. memberlist sends at most 1400 bytes plus a header.
	maxGossipPacket = 4 << 10
	// These rates limit the connections and packets per second from one IP address. Connections above the rate limit
	// are closed, and packets above it are dropped. A real peer opens about ten connections per second during an
	// election, and sends a few hundred packets per second when many members change.
	raftPerSecond    = 200
	gossipPerSecond  = 100
	packetsPerSecond = 2000
	// maxAddresses limits how many addresses are tracked individually each second. All further addresses share one
	// counter, so that spoofed source addresses cannot exhaust memory.
	maxAddresses = 1024
)

// Metrics counts the open connections and the rejected traffic on the Raft and gossip ports.
type Metrics struct {
	open    *prometheus.GaugeVec
	refused *prometheus.CounterVec
}

// NewMetrics creates the metrics and, unless reg is nil, registers them. The returned close function unregisters the
// metrics.
func NewMetrics(reg prometheus.Registerer) (m *Metrics, close func() error, err error) {
	const ns, sub = "seatkeeper", "cluster"
	m = &Metrics{
		open: prometheus.NewGaugeVec(prometheus.GaugeOpts{Namespace: ns, Subsystem: sub,
			Name: "connections", Help: "Open incoming connections on the `raft` and `gossip` ports."}, []string{"port"}),
		refused: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: ns,
			Subsystem: sub,
			Name:      "refused_total",
			Help:      "Connections closed and packets dropped on the node-to-node ports. The port is `raft`, `gossip` (TCP) or `packets` (gossip over UDP). The limit is `rate`, `count`, `size` or `greeting`.",
		},
			[]string{"port", "limit"}),
	}
	for _, port := range []string{"raft", "gossip"} {
		m.open.WithLabelValues(port)
	}
	if reg == nil {
		return m, func() error { return nil }, nil
	}
	if err := errors.Join(reg.Register(m.open), reg.Register(m.refused)); err != nil {
		return nil, nil, err
	}
	return m, func() error {
		reg.Unregister(m.open)
		reg.Unregister(m.refused)
		return nil
	}, nil
}

// rateLimit limits the events per second from each IP address.
type rateLimit struct {
	most int

	mu    sync.Mutex
	since time.Time
	of    map[netip.Addr]int
	rest  int // shared counter for the addresses beyond maxAddresses
}

// allow counts one event from an address and reports whether it is within the limit.
func (c *rateLimit) allow(from net.Addr) bool {
	ip := addrOf(from)
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := time.Now(); now.Sub(c.since) >= time.Second {
		c.since = now
		c.rest = 0
		if c.of == nil {
			c.of = make(map[netip.Addr]int)
		}
		clear(c.of)
	}
	if n, known := c.of[ip]; known || len(c.of) < maxAddresses {
		c.of[ip] = n + 1
		return n < c.most
	}
	c.rest++
	return c.rest <= c.most
}

func addrOf(a net.Addr) netip.Addr {
	switch a := a.(type) {
	case *net.TCPAddr:
		return a.AddrPort().Addr().Unmap()
	case *net.UDPAddr:
		return a.AddrPort().Addr().Unmap()
	}
	return netip.Addr{}
}
