package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/internal/dns"
)

// Limits of connectivity probes.
const (
	// reachTimeout limits the probe of one port. The timeout is well above any realistic round-trip time.
	reachTimeout = 1500 * time.Millisecond
	// refusalWait is how long to wait for a Raft peer to reject a greeting by closing the connection. A peer that
	// accepts the greeting sends nothing.
	refusalWait = 600 * time.Millisecond
	// joinLookupTimeout limits the lookups that tell which join addresses belong to members.
	joinLookupTimeout = 900 * time.Millisecond
	// pings is how many UDP pings are tried in sequence, to allow for packet loss and busy machines.
	pings = 4
	// maxReached limits the number of concurrent probes. Each of the other nodes takes three probes, so a five-node
	// cluster stays well below the limit.
	maxReached = 32
)

// The ports that Reach probes.
const (
	PortRaft      = "raft"
	PortGossipTCP = "gossip_tcp"
	PortGossipUDP = "gossip_udp"
)

// Reached is the result of probing one port of another node.
type Reached struct {
	ID       string // server ID; empty for a join address that belongs to no member
	Address  string
	Port     string
	Took     time.Duration // response time; for the Raft port, the time to connect
	Resolved []string      // IP addresses that the host name resolved to
	Err      error         // nil if the port responded
	// DropsLargePackets is set only for the Raft port. See the function DropsLargePackets.
	DropsLargePackets bool
}

// Reach probes the Raft and gossip ports of every other member, and every join address. The probes run in parallel
// and take at most three seconds.
func (d Dialer) Reach(ctx context.Context, servers []raft.Server, g *Gossip, join []string) []Reached {
	others := g.others(ctx, join)
	ctx, cancel := context.WithTimeout(ctx, reachTimeout+refusalWait)
	defer cancel()
	var tries []Reached
	for _, s := range servers {
		if string(s.ID) != g.name {
			tries = append(tries, Reached{ID: string(s.ID), Address: string(s.Address), Port: PortRaft})
		}
	}
	for _, m := range others {
		tries = append(tries, Reached{ID: m.ID, Address: m.Address, Port: PortGossipTCP}, Reached{ID: m.ID, Address: m.Address, Port: PortGossipUDP})
	}
	tries = tries[:min(len(tries), maxReached)]
	var wg sync.WaitGroup
	for i := range tries {
		wg.Go(func() {
			r := &tries[i]
			start := time.Now()
			switch r.Port {
			case PortRaft:
				wg.Go(func() { r.DropsLargePackets = DropsLargePackets(ctx, r.Address) })
				r.Resolved, r.Took, r.Err = d.tryRaft(ctx, r.ID, r.Address)
				return
			case PortGossipTCP:
				r.Resolved, r.Err = g.tryTCP(ctx, r.Address)
			case PortGossipUDP:
				r.Err = g.ping(ctx, r.ID, r.Address)
			}
			r.Took = time.Since(start)
		})
	}
	wg.Wait()
	return tries
}

// others returns the gossip addresses of the other members, plus any join addresses that belong to no member.
func (g *Gossip) others(ctx context.Context, join []string) (list []Reached) {
	ctx, cancel := context.WithTimeout(ctx, joinLookupTimeout)
	defer cancel()
	known := []string{g.Address()}
	for _, n := range g.neighbours() {
		at := n.node.Address()
		known = append(known, at)
		if n.ID != g.name {
			list = append(list, Reached{ID: n.ID, Address: at})
		}
	}
	for _, a := range join {
		resolved, err := resolveGossip(ctx, a)
		if err == nil && slices.Contains(known, resolved.String()) || slices.Contains(known, a) {
			continue
		}
		list = append(list, Reached{Address: a})
	}
	return list
}

// lookup resolves the host of an address. It returns nil if the host is an IP address.
func lookup(ctx context.Context, address string) ([]string, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil || net.ParseIP(host) != nil {
		return nil, err
	}
	found, err := dns.Lookup(ctx, host)
	if err != nil {
		return nil, fmt.Errorf("cannot resolve host name %s: %w", host, err)
	}
	return found, nil
}

// resolveGossip resolves a gossip address. Like an advertised name, it resolves to an IPv4 address if there is one.
func resolveGossip(ctx context.Context, address string) (*net.UDPAddr, error) {
	ips, err := lookup(ctx, address)
	if err != nil {
		return nil, err
	}
	if len(ips) > 0 {
		firstIPv4 := slices.IndexFunc(ips, func(ip string) bool { return net.ParseIP(ip).To4() != nil })
		_, port, _ := net.SplitHostPort(address)
		address = net.JoinHostPort(ips[max(0, firstIPv4)], port)
	}
	return net.ResolveUDPAddr("udp", address)
}

// tryTCP connects to a gossip port and sends the cluster label, as a member would. Without the label, the other
// node would log an error.
func (g *Gossip) tryTCP(ctx context.Context, address string) ([]string, error) {
	resolved, err := lookup(ctx, address)
	if err != nil {
		return resolved, err
	}
	conn, err := dns.Dial(ctx, &net.Dialer{Timeout: reachTimeout}, address)
	if err != nil {
		return resolved, err
	}
	return resolved, errors.Join(memberlist.AddLabelHeaderToStream(conn, g.label), conn.Close())
}

// tryRaft connects to a Raft port and sends only the greeting. The returned duration is the time to connect, which is
// one round trip.
func (d Dialer) tryRaft(ctx context.Context, id, address string) (resolved []string, took time.Duration, err error) {
	if resolved, err = lookup(ctx, address); err != nil {
		return resolved, 0, err
	}
	start := time.Now()
	conn, err := dns.Dial(ctx, &net.Dialer{Timeout: reachTimeout}, address)
	took = time.Since(start)
	if err == nil {
		conn, err = d.sendGreeting(conn, greeting+id+"\n", time.Now().Add(reachTimeout))
	}
	if err != nil {
		return resolved, took, err
	}
	defer conn.Close()
	if err := conn.SetReadDeadline(time.Now().Add(refusalWait)); err != nil {
		return resolved, took, err
	}
	var b [1]byte
	_, err = conn.Read(b[:])
	var timeout net.Error
	switch {
	case errors.As(err, &timeout) && timeout.Timeout():
		return resolved, took, nil // the peer accepted the greeting
	case err == nil:
		return resolved, took, errors.New("the service at this address is not a Seatkeeper Raft port")
	case errors.Is(err, io.EOF):
		return resolved, took, errors.New("the peer closed the connection: it has a different server ID, or it rejected this node's certificate")
	}
	return resolved, took, err
}

// errNoAck is returned when a UDP ping gets no response.
var errNoAck = errors.New("no response to UDP pings: check for a firewall, a different gossip key or a different cluster name")

// ping sends a gossip ping over UDP. For a join address, the name argument must be empty. The node at that address is
// unknown, and a node ignores pings that carry the wrong name.
func (g *Gossip) ping(ctx context.Context, name, address string) error {
	addr, err := resolveGossip(ctx, address)
	if err != nil {
		return err
	}
	answered := make(chan error, 1)
	go func() {
		var err error
		for range pings { // each times out within a second
			_, err = g.list.Load().Ping(name, addr)
			if err == nil || ctx.Err() != nil {
				break
			}
		}
		answered <- err
	}()
	select {
	case err := <-answered:
		if err != nil {
			return errNoAck
		}
		return nil
	case <-ctx.Done():
		return errNoAck
	}
}
