package network

import (
	"encoding/binary"
	"net/netip"
	"os"
	"runtime"
	"testing"
	"time"
)

// wire is an in-memory network device. The switch reads packets from the out channel and delivers them to the in channel.
type wire struct {
	out, in chan []byte
	closed  chan struct{}
}

func newWire() *wire {
	return &wire{make(chan []byte, 1024), make(chan []byte, 1024), make(chan struct{})}
}

func (w *wire) Read(p []byte) (int, error) {
	select {
	case b := <-w.out:
		return copy(p, b), nil
	case <-w.closed:
		return 0, os.ErrClosed
	}
}

func (w *wire) Write(p []byte) (int, error) {
	w.in <- append([]byte(nil), p...)
	return len(p), nil
}

func (w *wire) Close() error { close(w.closed); return nil }

// packet makes an IPv4 packet with one byte of content.
func packet(from, to netip.Addr, content byte) []byte {
	p := make([]byte, ipv4HeaderLen+1)
	p[0] = 0x45
	binary.BigEndian.PutUint16(p[2:], uint16(len(p)))
	src, dst := from.As4(), to.As4()
	copy(p[12:], src[:])
	copy(p[16:], dst[:])
	p[ipv4HeaderLen] = content
	return p
}

// waitTimeout limits every wait. It is long because its only purpose is to stop a test that hangs.
const waitTimeout = 2 * time.Minute

var addrA, addrB = netip.MustParseAddr("10.77.0.1"), netip.MustParseAddr("10.77.0.2")

func twoPorts(t *testing.T) (*Switch, *wire, *wire) {
	t.Helper()
	s := NewSwitch(1)
	a, b := newWire(), newWire()
	for _, p := range []struct {
		name string
		addr netip.Addr
		dev  *wire
	}{{"a", addrA, a}, {"b", addrB, b}} {
		if err := s.AddPort(p.name, p.addr, p.dev); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { _ = s.Close() })
	return s, a, b
}

func receive(t *testing.T, w *wire) byte {
	t.Helper()
	select {
	case p := <-w.in:
		return p[ipv4HeaderLen]
	case <-time.After(waitTimeout):
		t.Fatal("no packet arrived")
		return 0
	}
}

func waitUntil(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(waitTimeout); !ok(); runtime.Gosched() {
		if time.Now().After(end) {
			t.Fatalf("%s did not happen", what)
		}
	}
}

func TestPacketsReachTheirAddress(t *testing.T) {
	s, a, b := twoPorts(t)
	a.out <- packet(addrA, addrB, 1)
	b.out <- packet(addrB, addrA, 2)
	if got := receive(t, b); got != 1 {
		t.Errorf("b got %d", got)
	}
	if got := receive(t, a); got != 2 {
		t.Errorf("a got %d", got)
	}
	// The switch counts a packet after writing it, so the count may lag behind the delivery.
	waitUntil(t, "counting the packet from a to b", func() bool { return s.Links()[Link{"a", "b"}].Passed > 0 })
	if got := s.Links()[Link{"a", "b"}].Passed; got != 1 {
		t.Errorf("%d packets counted from a to b, want 1", got)
	}
}

func TestSpoofedUnroutableAndMalformedPacketsAreDropped(t *testing.T) {
	s, a, _ := twoPorts(t)
	a.out <- packet(addrB, addrA, 1)
	a.out <- packet(addrA, netip.MustParseAddr("10.77.0.9"), 1)
	a.out <- []byte{0x60, 1, 2}
	waitUntil(t, "counting", func() bool { c := s.Total(); return c.Malformed == 2 && c.Unroutable == 1 })
	if s.Total().Passed != 0 {
		t.Error("a packet was forwarded")
	}
}

func TestCutLinkDropsPacketsInOneDirectionUntilTheFaultIsRemoved(t *testing.T) {
	s, a, b := twoPorts(t)
	s.Apply("cut", map[Link]Rule{{"a", "b"}: {Cut: true}})
	a.out <- packet(addrA, addrB, 1)
	b.out <- packet(addrB, addrA, 2)
	receive(t, a)
	waitUntil(t, "counting", func() bool { return s.Fault("cut").Cut == 1 })
	if c := s.Remove("cut"); c.Touched() != 1 {
		t.Errorf("the fault says it touched %d packets", c.Touched())
	}
	a.out <- packet(addrA, addrB, 3)
	if got := receive(t, b); got != 3 {
		t.Errorf("b got %d after healing", got)
	}
}

func TestDelaysOfTwoFaultsAddUp(t *testing.T) {
	s, a, b := twoPorts(t)
	const each = 20 * time.Millisecond
	link := Link{"a", "b"}
	s.Apply("one", map[Link]Rule{link: {Delay: each}})
	s.Apply("two", map[Link]Rule{link: {Delay: each}})
	began := time.Now()
	a.out <- packet(addrA, addrB, 1)
	receive(t, b)
	if took := time.Since(began); took < 2*each {
		t.Errorf("took %v, want at least %v", took, 2*each)
	}
	if s.Fault("one").Delayed != 1 || s.Fault("two").Delayed != 1 {
		t.Error("a fault did not count the packet that it delayed")
	}
}

func TestConstantDelayPreservesPacketOrder(t *testing.T) {
	s, a, b := twoPorts(t)
	s.Apply("delay", map[Link]Rule{{"a", "b"}: {Delay: 5 * time.Millisecond}})
	const n = 100
	for i := range n {
		a.out <- packet(addrA, addrB, byte(i))
	}
	for i := range n {
		if got := receive(t, b); got != byte(i) {
			t.Fatalf("packet %d is number %d", got, i)
		}
	}
}

func TestLossAndDuplicationFollowTheirProbabilities(t *testing.T) {
	s, a, b := twoPorts(t)
	s.Apply("bad", map[Link]Rule{{"a", "b"}: {Loss: 0.5, Duplicate: 0.5}})
	const n = 1000
	go func() {
		for range n {
			a.out <- packet(addrA, addrB, 1)
		}
	}()
	var c Counts
	waitUntil(t, "processing all packets", func() bool {
		for len(b.in) > 0 {
			<-b.in
		}
		c = s.Links()[Link{"a", "b"}]
		return c.Lost+c.Passed-c.Duplicated == n
	})
	if c.Lost < n/3 || c.Lost > 2*n/3 || c.Duplicated < n/8 || c.Duplicated > n/2 {
		t.Errorf("%d lost and %d duplicated of %d", c.Lost, c.Duplicated, n)
	}
}

func TestLinksWithACommonRateLimitShareItsBandwidth(t *testing.T) {
	s, a, b := twoPorts(t)
	p := packet(addrA, addrB, 1)
	line := &Line{Rate: 100 * len(p)} // a packet takes 10 ms
	s.Apply("slow", map[Link]Rule{{"a", "b"}: {Line: line}, {"b", "a"}: {Line: line}})
	const sent = 20
	began := time.Now()
	for range sent / 2 {
		a.out <- p
		b.out <- packet(addrB, addrA, 2)
	}
	waitUntil(t, "all packets", func() bool { c := s.Total(); return c.Passed+c.Lost == sent })
	c := s.Fault("slow")
	if least := time.Duration(c.Delayed) * 10 * time.Millisecond; time.Since(began) < least {
		t.Errorf("%d packets in %v, want %v at least", c.Delayed, time.Since(began), least)
	}
	if c.Lost == 0 || c.Delayed < uint64(maxLineDelay/(10*time.Millisecond)) {
		t.Errorf("%d of %d packets were lost and %d delayed, but a line buffers packets for %v", c.Lost, sent, c.Delayed, maxLineDelay)
	}
}

func TestPermanentlyBlockedLinkStaysBlockedWhenFaultsAreRemoved(t *testing.T) {
	s, a, _ := twoPorts(t)
	s.Block(Link{"a", "b"})
	s.RemoveAll()
	a.out <- packet(addrA, addrB, 1)
	waitUntil(t, "forwarding", func() bool { return s.Total().Cut+s.Total().Passed > 0 })
	if total := s.Total(); total.Cut != 1 {
		t.Errorf("the packet was not dropped: %+v", total)
	}
}
