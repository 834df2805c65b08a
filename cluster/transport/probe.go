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
)

// Limits of trying things out.
const (
	// reachTimeout bounds one try of one port: well above any round trip.
	reachTimeout = 1500 * time.Millisecond
	// refusalWait is how long a Raft peer gets to reject a greeting by closing the connection. One
	// that accepts it sends nothing.
	refusalWait = 600 * time.Millisecond
	// pings by UDP, one after the other: packets get lost, and machines are busy.
	pings = 4
	// maxReached bounds the addresses tried at once: a cluster has five, each with three ports.
	maxReached = 32
)

// The ports that Reach tries.
const (
	PortRaft      = "raft"
	PortGossipTCP = "gossip_tcp"
	PortGossipUDP = "gossip_udp"
)

// Reached is what became of trying one port of another node.
type Reached struct {
	ID       string // server id; empty for a join address that no member has
	Address  string
	Port     string
	Took     time.Duration // until it answered; the Raft port answers by taking the connection
	Resolved []string      // of a host name
	Err      error         // nil: it answered
	// DropsLargePackets is of the Raft port; see the function.
	DropsLargePackets bool
}

// Reach tries the Raft and gossip ports of every other member and every join address
// from here, all at once, and takes at most three seconds.
func (d Dialer) Reach(ctx context.Context, servers []raft.Server, g *Gossip, join []string) []Reached {
	ctx, cancel := context.WithTimeout(ctx, reachTimeout+refusalWait)
	defer cancel()
	var tries []Reached
	for _, s := range servers {
		if string(s.ID) != g.name {
			tries = append(tries, Reached{ID: string(s.ID), Address: string(s.Address), Port: PortRaft})
		}
	}
	for _, m := range g.others(join) {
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

// others are the gossip addresses of other members, and those join addresses that are none
// of them.
func (g *Gossip) others(join []string) (list []Reached) {
	known := []string{g.Address()}
	for _, n := range g.neighbours() {
		at := n.node.Address()
		known = append(known, at)
		if n.ID != g.name {
			list = append(list, Reached{ID: n.ID, Address: at})
		}
	}
	for _, a := range join {
		resolved, err := net.ResolveTCPAddr("tcp", a)
		if err == nil && slices.Contains(known, resolved.String()) || slices.Contains(known, a) {
			continue
		}
		list = append(list, Reached{Address: a})
	}
	return list
}

// lookup resolves the host of an address, if it is a name.
func lookup(ctx context.Context, address string) ([]string, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil || net.ParseIP(host) != nil {
		return nil, err
	}
	found, err := net.DefaultResolver.LookupHost(ctx, host)
	if err != nil {
		return nil, fmt.Errorf("the name %s does not resolve here: %w", host, err)
	}
	return found, nil
}

// tryTCP connects and sends the label as a member does; without it the other node logs an error.
func (g *Gossip) tryTCP(ctx context.Context, address string) ([]string, error) {
	resolved, err := lookup(ctx, address)
	if err != nil {
		return resolved, err
	}
	conn, err := (&net.Dialer{Timeout: reachTimeout}).DialContext(ctx, "tcp", address)
	if err != nil {
		return resolved, err
	}
	return resolved, errors.Join(memberlist.AddLabelHeaderToStream(conn, g.label), conn.Close())
}

// tryRaft connects and greets as raft would, and sends nothing more. took is the time to connect,
// which is one round trip.
func (d Dialer) tryRaft(ctx context.Context, id, address string) (resolved []string, took time.Duration, err error) {
	if resolved, err = lookup(ctx, address); err != nil {
		return resolved, 0, err
	}
	start := time.Now()
	conn, err := net.DialTimeout("tcp", address, reachTimeout)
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
		return resolved, took, nil // it has accepted the greeting
	case err == nil:
		return resolved, took, errors.New("something that is no Raft port answers there")
	case errors.Is(err, io.EOF):
		return resolved, took, errors.New("it hangs up: another server than this id answers there, or it does not take this node's certificate")
	}
	return resolved, took, err
}

// errNoAck is returned when a ping by UDP was not answered.
var errNoAck = errors.New("no answer by UDP: a firewall, another gossip key or another cluster name")

// ping sends a gossip ping by UDP. A node ignores pings for another name, so the name is empty for a
// join address.
func (g *Gossip) ping(ctx context.Context, name, address string) error {
	addr, err := net.ResolveUDPAddr("udp", address)
	if err != nil {
		return err
	}
	answered := make(chan error, 1)
	go func() {
		var err error
		for range pings { // each times out within a second
			if _, err = g.list.Load().Ping(name, addr); err == nil || ctx.Err() != nil {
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
