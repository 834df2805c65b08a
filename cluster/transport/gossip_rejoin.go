package transport

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/seatkeeper/seatkeeper/internal/sleep"
)

const (
	// rejoinMissing is how often a node tries to rejoin while it is alone or a member is missing. Even when no member
	// is missing, a node rejoins at the longer rejoin interval, so that the two sides of a healed partition find each
	// other again.
	rejoinMissing = time.Second
	rejoin        = 30 * time.Second
	// resolveInterval is how often a node looks up the host name that it advertises.
	resolveInterval = 5 * time.Second
)

// instance is one running instance of the memberlist library. The library cannot change its address while it runs, so a
// new address needs a new instance.
type instance struct {
	*memberlist.Memberlist
	g       *Gossip
	address string      // the advertised address
	retired atomic.Bool // set once replaced; its timers keep firing, and their events must be ignored
}

func (l *instance) NotifyJoin(n *memberlist.Node)   { l.report(l.g.NotifyJoin, n) }
func (l *instance) NotifyUpdate(n *memberlist.Node) { l.report(l.g.NotifyUpdate, n) }
func (l *instance) NotifyLeave(n *memberlist.Node)  { l.report(l.g.NotifyLeave, n) }

func (l *instance) report(event func(*memberlist.Node), n *memberlist.Node) {
	if !l.retired.Load() {
		event(n)
	}
}

// listen starts memberlist and advertises the IP address that the node's host name currently resolves to.
func (g *Gossip) listen(cfg GossipConfig) error {
	mc, err := g.memberlistConfig(cfg)
	if err != nil {
		return err
	}
	mc.Transport = cfg.Network
	if mc.Transport == nil {
		if err := portFree("gossip address", cfg.Address); err != nil {
			return err
		}
		if mc.Transport, err = listenGossip(mc, cfg.Metrics); err != nil {
			return fmt.Errorf("gossip address %s: %w", cfg.Address, err)
		}
	}
	l := &instance{g: g}
	mc.Delegate = g
	mc.Events = l
	if l.Memberlist, err = memberlist.Create(mc); err != nil {
		_ = mc.Transport.Shutdown()
		return fmt.Errorf("gossip address %s: %w", cfg.Address, err)
	}
	l.address = l.LocalNode().Address()
	g.list.Store(l)
	return nil
}

// followOwnName restarts gossip whenever the advertised host name resolves to a new address. The restart is needed
// because a node often starts before its DNS record has been updated.
func (g *Gossip) followOwnName(ctx context.Context, cfg GossipConfig) {
	host, _, err := net.SplitHostPort(cfg.Advertise)
	if err != nil || net.ParseIP(host) != nil {
		return
	}
	for sleep.For(ctx, resolveInterval) == nil {
		current := g.list.Load()
		ip, _, _ := net.SplitHostPort(current.address)
		found, _ := net.DefaultResolver.LookupHost(ctx, host) // never a remembered address, because gossip needs DNS to restart
		if len(found) == 0 || slices.Contains(found, ip) && !current.retired.Load() {
			continue
		}
		g.log.Info("this node's advertised host name resolves to a new address", "name", cfg.Advertise, "old", ip, "new", found)
		if err := g.relisten(ctx, cfg); err != nil {
			g.log.Error("failed to restart gossip at the new address; will retry", "error", err)
		}
	}
}

func (g *Gossip) relisten(ctx context.Context, cfg GossipConfig) error {
	g.replacing.Lock()
	defer g.replacing.Unlock()
	if ctx.Err() != nil {
		return nil // gossip was closed in the meantime
	}
	if old := g.list.Load(); !old.retired.Swap(true) {
		_ = old.Leave(publishTimeout) // other nodes accept a new address immediately only from a member that has left
		_ = old.Shutdown()
		g.update(func() { clear(g.members) })
	}
	return g.listen(cfg)
}

// Expect tells gossip which servers are members of the cluster. If an expected server disappears, this node keeps
// trying its last address, because memberlist never contacts a dead member again.
func (g *Gossip) Expect(ids []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	expected := make(map[string]string, len(ids))
	for _, id := range ids {
		expected[id] = g.expected[id]
		if n, here := g.members[id]; here {
			expected[id] = n.node.Address()
		}
	}
	g.expected = expected
}

// Expected returns the last known gossip address of each expected server, or "" if the server has not been seen.
func (g *Gossip) Expected() map[string]string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.expected)
}

// missing returns the last known addresses of the expected servers that are absent. The second result is true if any
// expected server is absent or this node is alone.
func (g *Gossip) missing() (addresses []string, incomplete bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for id, address := range g.expected {
		_, here := g.members[id]
		incomplete = incomplete || !here
		if !here && address != "" {
			addresses = append(addresses, address)
		}
	}
	return addresses, incomplete || len(g.members) < 2
}

// anyNeighbour returns the address of one other live member, if there is one.
func (g *Gossip) anyNeighbour() []string {
	for _, n := range g.neighbours() {
		if n.ID != g.name {
			return []string{n.node.Address()}
		}
	}
	return nil
}

// Join exchanges member lists with the nodes at the given addresses. Join fails if none of the nodes responds.
func (g *Gossip) Join(addresses ...string) error {
	_, err := g.list.Load().Join(addresses)
	return err
}

// keepJoining also tries often while this node sees fewer nodes than the cluster should have, because a node with an
// empty data directory may know no address and wait to be contacted. Such a node may hear of only one member, so it
// asks that member for the others.
func (g *Gossip) keepJoining(ctx context.Context, join []string, wanted int) {
	var last time.Time
	for running := true; running; running = sleep.For(ctx, rejoinMissing) == nil {
		addresses, incomplete := g.missing()
		if !incomplete && len(g.Members()) >= wanted && time.Since(last) < rejoin {
			continue
		}
		last = time.Now()
		addresses = slices.Concat(addresses, join, g.anyNeighbour())
		slices.Sort(addresses)
		var tries sync.WaitGroup // join in parallel, because an unresponsive address takes gossipTimeout
		for _, address := range slices.Compact(addresses) {
			tries.Go(func() { _ = g.Join(address) }) // memberlist logs any failure
		}
		tries.Wait()
	}
}
