package network

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// Link is one direction between two named ports.
type Link struct{ From, To string }

func (l Link) String() string { return l.From + ">" + l.To }

// Rule is what a fault does to the packets of one link. The zero Rule does nothing.
type Rule struct {
	// Port, if not zero, limits the rule to the TCP packets for that port.
	Port uint16
	// Cut drops every packet.
	Cut bool
	// Each packet is delayed by Delay plus a random time of up to Jitter. Jitter can reorder packets.
	Delay, Jitter time.Duration
	// Loss and Duplicate are the fractions of packets to drop and to duplicate, from 0 to 1.
	Loss, Duplicate float64
	// Line limits the link's bandwidth. A nil Line means no limit.
	Line *Line
}

// Line is a bandwidth limit of Rate bytes per second. Links that use the same Line share its bandwidth.
type Line struct {
	Rate int
	mu   sync.Mutex
	free time.Time // when the queued packets will have been sent
}

// maxLineDelay is the longest that a packet queues on a link with limited bandwidth. Packets that would wait longer are
// dropped, so that the sender's congestion control adapts to the bandwidth.
const maxLineDelay = 100 * time.Millisecond

// carry returns the queuing and transmission delay of a packet. The second result is false if the queue is
// full.
func (l *Line) carry(bytes int) (d time.Duration, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if l.free.Before(now) {
		l.free = now
	}
	if l.free.Sub(now) > maxLineDelay {
		return 0, false
	}
	l.free = l.free.Add(time.Duration(bytes) * time.Second / time.Duration(l.Rate))
	return l.free.Sub(now), true
}

// Counts holds packet counters.
type Counts struct {
	Passed, Bytes                     uint64
	Cut, Lost, Delayed, Duplicated    uint64
	Overflowed, Unroutable, Malformed uint64
}

// Touched returns how many packets a fault affected.
func (c Counts) Touched() uint64 { return c.Cut + c.Lost + c.Delayed + c.Duplicated }

func (c *counters) read() Counts {
	return Counts{Passed: c.passed.Load(), Bytes: c.bytes.Load(), Cut: c.cut.Load(), Lost: c.lost.Load(),
		Delayed: c.delayed.Load(), Duplicated: c.duplicated.Load(), Overflowed: c.overflowed.Load(),
		Unroutable: c.unroutable.Load(), Malformed: c.malformed.Load()}
}

type counters struct {
	passed, bytes, cut, lost, delayed, duplicated, overflowed, unroutable, malformed atomic.Uint64
}

// activeRule is one fault's rule on one link.
type activeRule struct {
	Rule
	fault *fault
}

type fault struct {
	rules map[Link]Rule
	counters
}

// routes is the forwarding table. The table is never modified, only replaced.
type routes struct {
	byAddr map[netip.Addr]*port
	rules  map[Link][]activeRule
}

type port struct {
	name string
	addr netip.Addr
	dev  io.ReadWriteCloser
	mu   sync.Mutex // serializes writes, so that packets never interleave
}

// maxWaiting limits the number of delayed packets, to about 100 MB at 1,500 bytes each. Packets beyond the limit are
// dropped and counted.
const maxWaiting = 65536

// Switch forwards packets between ports. A Switch is safe for concurrent use.
type Switch struct {
	routes     atomic.Pointer[routes]
	total      counters
	links      sync.Map // Link → *counters
	delayQueue *delayQueue
	wg         sync.WaitGroup

	rngMu sync.Mutex
	rng   *rand.Rand

	mu     sync.Mutex
	ports  []*port
	faults map[string]*fault
	// firewall holds the rules of Block. It is not a fault, so RemoveAll leaves it in place.
	firewall fault
	closed   bool
}

// NewSwitch returns a switch whose random loss and jitter are determined by the seed.
func NewSwitch(seed uint64) *Switch {
	s := &Switch{faults: map[string]*fault{}, rng: rand.New(rand.NewPCG(seed, 0x5ea7))}
	s.routes.Store(&routes{})
	s.delayQueue = newDelayQueue(s.deliver)
	return s
}

// AddPort attaches a device that carries one IPv4 packet per read or write. The switch takes ownership of the
// device. AddPort returns an error if the name or address is already in use.
func (s *Switch) AddPort(name string, addr netip.Addr, dev io.ReadWriteCloser) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return os.ErrClosed
	}
	for _, p := range s.ports {
		if p.name == name || p.addr == addr {
			return fmt.Errorf("port %s %v: %s has that name or address already", name, addr, p.name)
		}
	}
	p := &port{name: name, addr: addr, dev: dev}
	s.ports = append(s.ports, p)
	s.publish()
	s.wg.Go(func() { s.read(p) })
	return nil
}

// Close closes all ports and waits until forwarding has stopped.
func (s *Switch) Close() error {
	s.mu.Lock()
	s.closed = true
	var errs []error
	for _, p := range s.ports {
		errs = append(errs, p.dev.Close())
	}
	s.mu.Unlock()
	s.wg.Wait()
	s.delayQueue.close()
	return errors.Join(errs...)
}

// Apply activates a fault. If several faults have rules for one link, all of the rules apply. If the fault is already
// active, its rules are replaced and its counters are kept.
func (s *Switch) Apply(name string, rules map[Link]Rule) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.faults[name]
	if f == nil {
		f = &fault{}
		s.faults[name] = f
	}
	f.rules = rules
	s.publish()
}

// Block permanently drops all packets on the given links, as a firewall would.
func (s *Switch) Block(links ...Link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.firewall.rules == nil {
		s.firewall.rules = map[Link]Rule{}
	}
	for _, l := range links {
		s.firewall.rules[l] = Rule{Cut: true}
	}
	s.publish()
}

// Remove deactivates a fault and returns its counters.
func (s *Switch) Remove(name string) Counts {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.faults[name]
	if f == nil {
		return Counts{}
	}
	delete(s.faults, name)
	s.publish()
	return f.read()
}

// Fault returns the current counters of an active fault.
func (s *Switch) Fault(name string) Counts {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.faults[name]; f != nil {
		return f.read()
	}
	return Counts{}
}

// RemoveAll deactivates all faults.
func (s *Switch) RemoveAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.faults)
	s.publish()
}

// Total returns the counters for all links together.
func (s *Switch) Total() Counts { return s.total.read() }

// Links returns the counts of every link that carried a packet.
func (s *Switch) Links() map[Link]Counts {
	all := map[Link]Counts{}
	s.links.Range(func(k, v any) bool {
		all[k.(Link)] = v.(*counters).read()
		return true
	})
	return all
}

// publish rebuilds the forwarding table. The caller holds mu.
func (s *Switch) publish() {
	r := &routes{byAddr: map[netip.Addr]*port{}, rules: map[Link][]activeRule{}}
	for _, p := range s.ports {
		r.byAddr[p.addr] = p
	}
	for link, rule := range s.firewall.rules {
		r.rules[link] = []activeRule{{rule, &s.firewall}}
	}
	for _, f := range s.faults {
		for link, rule := range f.rules {
			r.rules[link] = append(r.rules[link], activeRule{rule, f})
		}
	}
	s.routes.Store(r)
}

// read forwards the packets from a port until its device is closed.
func (s *Switch) read(p *port) {
	buf := make([]byte, 2*MTU)
	for {
		n, err := p.dev.Read(buf)
		if err != nil {
			return
		}
		s.forward(p, buf[:n])
	}
}

// forward delivers, delays or drops one packet. forward does not retain the packet slice.
func (s *Switch) forward(from *port, packet []byte) {
	src, dst, ok := addresses(packet)
	if !ok || src != from.addr {
		s.total.malformed.Add(1)
		return
	}
	r := s.routes.Load()
	to := r.byAddr[dst]
	if to == nil {
		s.total.unroutable.Add(1)
		return
	}
	link := Link{from.name, to.name}
	count := s.link(link)
	rules := r.rules[link]
	if len(rules) == 0 {
		s.pass(to, packet, count)
		return
	}
	copies, delay, ok := s.applyRules(rules, packet, count)
	if !ok {
		return
	}
	for range copies {
		if delay == 0 {
			s.pass(to, packet, count)
			continue
		}
		if !s.delayQueue.put(delay, delivery{to, append([]byte(nil), packet...), count}) {
			count.overflowed.Add(1)
			s.total.overflowed.Add(1)
		}
	}
}

// applyRules applies the rules to one packet and updates the counters. The last result is false if the packet
// is dropped.
func (s *Switch) applyRules(rules []activeRule, packet []byte, count *counters) (copies int, delay time.Duration, ok bool) {
	copies = 1
	for _, a := range rules {
		if a.Port != 0 && a.Port != tcpPort(packet) {
			continue
		}
		f := &a.fault.counters
		waits, room := time.Duration(0), true
		if a.Line != nil {
			waits, room = a.Line.carry(len(packet))
		}
		switch {
		case a.Cut:
			f.cut.Add(1)
			count.cut.Add(1)
			s.total.cut.Add(1)
			return 0, 0, false
		case !room, a.Loss > 0 && s.random() < a.Loss:
			f.lost.Add(1)
			count.lost.Add(1)
			s.total.lost.Add(1)
			return 0, 0, false
		}
		if a.Duplicate > 0 && s.random() < a.Duplicate {
			copies++
			f.duplicated.Add(1)
			count.duplicated.Add(1)
			s.total.duplicated.Add(1)
		}
		if a.Delay > 0 || a.Jitter > 0 || waits > 0 {
			delay += waits + a.Delay + time.Duration(s.random()*float64(a.Jitter))
			f.delayed.Add(1)
			count.delayed.Add(1)
			s.total.delayed.Add(1)
		}
	}
	return copies, delay, true
}

func (s *Switch) random() float64 {
	s.rngMu.Lock()
	defer s.rngMu.Unlock()
	return s.rng.Float64()
}

func (s *Switch) link(l Link) *counters {
	if c, ok := s.links.Load(l); ok {
		return c.(*counters)
	}
	c, _ := s.links.LoadOrStore(l, &counters{})
	return c.(*counters)
}

// delivery is a delayed packet with its destination.
type delivery struct {
	to     *port
	packet []byte
	count  *counters
}

func (s *Switch) deliver(p delivery) { s.pass(p.to, p.packet, p.count) }

// pass writes a packet to its destination port. As on a real network, the packet is lost if the receiver
// cannot accept it.
func (s *Switch) pass(to *port, packet []byte, count *counters) {
	to.mu.Lock()
	_, err := to.dev.Write(packet)
	to.mu.Unlock()
	if err != nil {
		count.overflowed.Add(1)
		s.total.overflowed.Add(1)
		return
	}
	count.passed.Add(1)
	count.bytes.Add(uint64(len(packet)))
	s.total.passed.Add(1)
	s.total.bytes.Add(uint64(len(packet)))
}
