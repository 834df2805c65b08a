package client

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/connectivity"

	"github.com/seatkeeper/seatkeeper/rpc/client/internal/route"
)

// connectApart is how long one node may take to connect before the next is tried beside it,
// as RFC 8305 ("happy eyeballs") advises.
const connectApart = 250 * time.Millisecond

// reach picks the address to ask: the next of the lap or, while that one is slow to connect,
// whichever connects first of it and those after it, so that nodes that hang are not waited
// for in turn. Nothing was sent yet: any request may go another way. When none is left to try,
// those that are slow have whole together.
func (c *Client) reach(ctx context.Context, l *route.Lap, whole time.Duration) (addr string, ok bool) {
	for {
		addr, ok = c.routes.Next(l, c.now())
		patience := connectApart
		switch {
		case ok && c.links.dialEnded(addr):
			return addr, true
		case ok:
			l.Slow = append(l.Slow, addr)
			c.links.connect(addr)
		case len(l.Slow) == 0:
			return "", false
		case len(l.Slow) == 1:
			patience = 0 // the request itself waits for it
		default:
			patience = whole
		}
		i := c.links.await(ctx, l.Slow, patience)
		switch {
		case i >= 0:
		case ok && ctx.Err() == nil:
			continue
		default: // one is asked all the same: its error says what is wrong
			i, l.Slow = 0, l.Slow[:1]
		}
		addr = l.Slow[i]
		l.Slow = slices.Delete(l.Slow, i, i+1)
		return addr, true
	}
}

// dialEnded says whether a request to addr would be sent, or fail, at once.
func (l *links) dialEnded(addr string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	k := l.byAddr[addr]
	return l.closed || k != nil && !underWay(k.cc.GetState())
}

func underWay(s connectivity.State) bool {
	return s == connectivity.Idle || s == connectivity.Connecting
}

// connect begins to connect to addr. However many calls wait for a connection, one goroutine
// watches it.
func (l *links) connect(addr string) {
	k, err := l.take(addr)
	if err != nil {
		return // the client is closed
	}
	defer l.put(k)
	l.mu.Lock()
	defer l.mu.Unlock()
	if !k.watched {
		k.watched = true
		go l.watch(k)
	}
}

// watch ends when the connection is there, has failed or was closed, and tells who waits.
func (l *links) watch(k *link) {
	for state := k.cc.GetState(); underWay(state); state = k.cc.GetState() {
		k.cc.Connect()
		k.cc.WaitForStateChange(context.Background(), state)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	k.watched = false
	close(l.news)
	l.news = make(chan struct{})
}

// await waits up to d until one of addrs has connected or failed, and returns its index, or -1.
func (l *links) await(ctx context.Context, addrs []string, d time.Duration) int {
	timer := time.NewTimer(d)
	defer timer.Stop()
	for {
		l.mu.Lock()
		news := l.news // before the look: nothing is missed in between
		l.mu.Unlock()
		if i := slices.IndexFunc(addrs, l.dialEnded); i >= 0 {
			return i
		}
		select {
		case <-news:
		case <-timer.C:
			return -1
		case <-ctx.Done():
			return -1
		}
	}
}
