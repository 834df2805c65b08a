//go:build linux

package e2e

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"syscall"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
)

// Tests never guess a free port. Linux delivers all of 127.0.0.0/8 to the loopback interface, so each cluster gets its own
// addresses. A test reserves addresses by listening on them, so that the reservation also applies to other test processes on the
// machine.
//
// All ports are below the ephemeral range, from which outgoing connections get theirs, and below the range of dev.FreePorts.
const (
	// nodePort is the API port of every node. Raft and gossip use the next two ports. It is not the default port, because a
	// developer's own server may listen on that port on all addresses.
	nodePort = 17800

	firstPortBlock = 12000
	portBlocks     = 100
	portsPerBlock  = 50
)

// An addressBlock is a range of loopback addresses, 127.X.Y.0/24, that belongs to one test.
type addressBlock struct {
	prefix string
	used   int
}

// reserveAddresses reserves a block of addresses until the test ends. The block is chosen at random, so that a client that
// outlives its test does not reach the cluster of the next test.
func reserveAddresses(t testing.TB) *addressBlock {
	t.Helper()
	var err error
	for range 100 {
		prefix := fmt.Sprintf("127.%d.%d.", 1+rand.IntN(254), rand.IntN(256))
		if err = holdListener(t, hostPort(prefix+"254", nodePort)); err == nil {
			return &addressBlock{prefix: prefix}
		}
	}
	t.Fatal("cannot reserve loopback addresses: ", err)
	return nil
}

// nextIP returns an address of the block that has not been used yet.
func (b *addressBlock) nextIP() string {
	b.used++
	return b.prefix + strconv.Itoa(b.used)
}

// reserveIP returns an IP address on which only the test will listen.
func reserveIP(t testing.TB) string {
	t.Helper()
	return reserveAddresses(t).nextIP()
}

// unusedAddress returns a host:port that refuses connections until the test starts a server on it.
func unusedAddress(t testing.TB) string {
	t.Helper()
	return hostPort(reserveIP(t), nodePort)
}

// reservePorts is for servers that cannot use their own addresses, because they listen on 127.0.0.1 or on all addresses, as
// "seatkeeper dev" does. It reserves ports for three nodes until the test ends, and returns the first port. The ten ports
// before that one are reserved too.
func reservePorts(t testing.TB) int {
	t.Helper()
	var err error
	for _, block := range rand.Perm(portBlocks) {
		first := firstPortBlock + block*portsPerBlock
		if err = holdListener(t, loopback(first+portsPerBlock-1)); err != nil {
			continue
		}
		if err = checkPortsFree(first, portsPerBlock-1); err == nil {
			return first + dev.PortsPerNode
		}
	}
	t.Fatal("cannot reserve ports: ", err)
	return 0
}

// checkPortsFree returns an error if an unrelated program listens on one of the ports.
func checkPortsFree(first, count int) error {
	// A child process that is forked meanwhile would keep a copy of the listener until it calls exec.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	for port := first; port < first+count; port++ {
		l, err := net.Listen("tcp", loopback(port))
		if err != nil {
			return err
		}
		l.Close()
	}
	return nil
}

// holdListener listens on an address until the test ends. It fails if another test holds that address.
func holdListener(t testing.TB, address string) error {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	t.Cleanup(func() { l.Close() })
	return nil
}

func hostPort(ip string, port int) string { return net.JoinHostPort(ip, strconv.Itoa(port)) }

func loopback(port int) string { return hostPort("127.0.0.1", port) }

// ipOf returns the IP address of a node.
func ipOf(n *dev.Node) string {
	ip, _, _ := net.SplitHostPort(n.API)
	return ip
}
