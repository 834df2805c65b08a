package transport

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
)

const (
	// rejoinMissing is how often a node that is alone, or misses a member, looks for the others; rejoin
	// is how often any node does, so that two halves that forgot each other meet again.
	rejoinMissing = time.Second
	rejoin        = 30 * time.Second
	// resolveInterval is how often a node looks its own name up again.
	resolveInterval = 5 * time.Second
)

// instance is one memberlist. That cannot change its address, so a new address takes a new one.
type instance struct {
	*memberlist.Memberlist
	g       *Gossip
	address string      // as others see it
	retired atomic.Bool // its timers outlive it, and must not report deaths
}

func (l *instance) NotifyJoin(n *memberlist.Node)   { l.report(l.g.NotifyJoin, n) }
func (l *instance) NotifyUpdate(n *memberlist.Node) { l.report(l.g.NotifyUpdate, n) }
func (l *instance) NotifyLeave(n *memberlist.Node)  { l.report(l.g.NotifyLeave, n) }

func (l *instance) report(event func(*memberlist.Node), n *memberlist.Node) {
	if !l.retired.Load() {
		event(n)
	}
}

// listen starts an instance at the address that the advertised name has now.
func (g *Gossip) listen(cfg GossipConfig) error {
	mc, err := g.memberlistConfig(cfg)
	if err != nil {
		return err
	}
	if mc.Transport = cfg.Network; mc.Transport == nil {
		if err := portFree("gossip address", cfg.Address); err != nil {
			return err
		}
		if mc.Transport, err = listenGossip(mc, cfg.Metrics); err != nil {
			return fmt.Errorf("gossip address %s: %w", cfg.Address, err)
		}
	}
	l := &instance{g: g}
	mc.Delegate, mc.Events = g, l
	if l.Memberlist, err = memberlist.Create(mc); err != nil {
		_ = mc.Transport.Shutdown()
		return fmt.Errorf("gossip address %s: %w", cfg.Address, err)
	}
	l.address = l.LocalNode().Address()
	g.list.Store(l)
	return nil
}

// followOwnName moves gossip to the new address of the advertised name. A node often starts before
// DNS has heard of its new address.
func (g *Gossip) followOwnName(ctx context.Context, cfg GossipConfig) {
	for pause(ctx, resolveInterval) {
		current := g.list.Load()
		ip, _, _ := net.SplitHostPort(current.address)
		found, _ := lookup(ctx, cfg.Advertise) // none for an IP address, and while DNS is away
		if len(found) == 0 || slices.Contains(found, ip) && !current.retired.Load() {
			continue
		}
		g.log.Info("the name of this node has a new address", "name", cfg.Advertise, "old", ip, "new", found)
		if err := g.relisten(ctx, cfg); err != nil {
			g.log.Error("gossip is down until the next try", "error", err)
		}
	}
}

func (g *Gossip) relisten(ctx context.Context, cfg GossipConfig) error {
	g.replacing.Lock()
	defer g.replacing.Unlock()
	if ctx.Err() != nil {
		return nil // closed meanwhile
	}
	if old := g.list.Load(); !old.retired.Swap(true) {
		_ = old.Leave(publishTimeout) // others take a new address at once from a member that has left
		_ = old.Shutdown()
		g.update(func() { clear(g.members) })
	}
	return g.listen(cfg)
}

// Expect names the servers that should be there. One that goes missing is looked for where it was
// last, because memberlist never tries a dead member again.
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

// missing returns the last addresses of the expected servers that are not there, and whether there
// is anybody to look for.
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

// Join exchanges the members with the nodes at some addresses. It fails if none of them answers.
func (g *Gossip) Join(addresses ...string) error {
	_, err := g.list.Load().Join(addresses)
	return err
}

func (g *Gossip) keepJoining(ctx context.Context, join []string) {
	var last time.Time
	for running := true; running; running = pause(ctx, rejoinMissing) {
		addresses, incomplete := g.missing()
		if !incomplete && time.Since(last) < rejoin {
			continue
		}
		last = time.Now()
		addresses = append(addresses, join...)
		slices.Sort(addresses)
		var tries sync.WaitGroup // at once, because a silent address takes gossipTimeout
		for _, address := range slices.Compact(addresses) {
			tries.Go(func() { _ = g.Join(address) }) // memberlist logs why not
		}
		tries.Wait()
	}
}

// pause reports whether d has passed before ctx ended.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
