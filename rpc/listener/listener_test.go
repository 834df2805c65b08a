package listener

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/net/http2"
)

func TestGoAwayFrameIsNeverSentInTheMiddleOfAnotherHTTP2Frame(t *testing.T) {
	var out bytes.Buffer
	frames := http2.NewFramer(&out, nil)
	allowed := map[int]bool{}
	for _, step := range []struct {
		write    func() error
		mayAfter bool
	}{
		{func() error { return frames.WriteSettings() }, true},
		{func() error {
			return frames.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: []byte("abc")})
		}, false},
		{func() error { return frames.WriteContinuation(1, true, []byte("def")) }, true},
		{func() error { return frames.WriteData(1, false, bytes.Repeat(goAway, 30)) }, true},
		{func() error { return frames.WriteGoAway(1, http2.ErrCodeNo, nil) }, false},
	} {
		if err := step.write(); err != nil {
			t.Fatal(err)
		}
		allowed[out.Len()] = step.mayAfter
	}
	for size := 1; size <= out.Len(); size++ {
		var tracker frameTracker
		written := 0
		for piece := range slices.Chunk(out.Bytes(), size) {
			tracker.advance(piece)
			if written += len(piece); tracker.mayGoAway() != allowed[written] {
				t.Fatalf("in writes of %d bytes, after byte %d: mayGoAway is %v", size, written, !allowed[written])
			}
		}
	}
}

// servingOrder queues one TLS handshake for each letter of arrivals, sleeps for wait, and returns the letters in the order in
// which the handshakes are served. A capital letter stands for a handshake with priority.
func servingOrder(t *testing.T, arrivals string, wait time.Duration) (order string) {
	synctest.Test(t, func(t *testing.T) {
		q := newHandshakeQueue(1, prometheus.NewGauge(prometheus.GaugeOpts{}))
		_ = q.enter(t.Context(), new(handshakeTurn), false)
		served := make(chan rune, len(arrivals))
		for _, name := range arrivals {
			go func() {
				if q.enter(t.Context(), new(handshakeTurn), name < 'a') == nil {
					served <- name
				}
			}()
			synctest.Wait()
		}
		time.Sleep(wait)
		for range arrivals {
			if synctest.Wait(); len(served) > 0 {
				t.Fatal("two handshakes run at once")
			}
			q.leave()
			order += string(<-served)
		}
	})
	return order
}

func TestHandshakeQueueServesPriorityClientsFirstWithoutStarvation(t *testing.T) {
	for _, c := range []struct {
		arrivals string
		wait     time.Duration
		want     string
	}{
		{"abXcY", 0, "XYabc"},
		{"aABCDEFGHI", 0, "ABCDEFGaHI"},
		{"abcde", 2 * longQueue, "eadbc"},
	} {
		if got := servingOrder(t, c.arrivals, c.wait); got != c.want {
			t.Errorf("%s after %v: served as %s, want %s", c.arrivals, c.wait, got, c.want)
		}
	}
}

func TestCanceledTLSHandshakeDoesNotLeakAConcurrencySlot(t *testing.T) {
	q := newHandshakeQueue(1, prometheus.NewGauge(prometheus.GaugeOpts{}))
	_ = q.enter(t.Context(), new(handshakeTurn), false)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := q.enter(ctx, new(handshakeTurn), true); err != errHandshakeRefused {
		t.Fatal(err)
	}
	q.leave()
	if err := q.enter(ctx, new(handshakeTurn), false); err != nil {
		t.Fatal("the slot is not free:", err)
	}
}

func TestInvalidListsOfTrustedProxiesAreRefused(t *testing.T) {
	for _, entries := range [][]string{{""}, {"lb.example.com"}, {"10.0.0.0/33"}, {"10.0.0.1:80"}, strings.Fields(strings.Repeat("::1 ", MaxProxies+1))} {
		if _, err := ParseProxies(entries); err == nil {
			t.Errorf("%.40q is accepted", entries)
		}
	}
}
