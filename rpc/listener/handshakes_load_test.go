package listener

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

const (
	handshakesPerSecond = 50
	// requestTime is how long a caller needs after its handshake to get a response.
	requestTime = 100 * time.Millisecond
	stormTime   = 3 * time.Minute
)

// A crowd is a group of callers that each connect again as soon as their last request has ended.
type crowd struct {
	// seconds is the group's size, as the time that one handshake for each caller takes.
	seconds        int
	timeout        time.Duration
	served, failed atomic.Int64
}

// call makes one request, and counts it unless it outlasts the storm.
func (c *crowd) call(storm context.Context, q *handshakeQueue) {
	ctx, cancel := context.WithTimeout(storm, c.timeout)
	defer cancel()
	if q.enter(ctx, new(handshakeTurn), newLane, neverGone) == nil {
		time.AfterFunc(time.Second/handshakesPerSecond, q.leave)
		time.Sleep(requestTime)
	}
	if ctx.Err() == nil {
		c.served.Add(1)
	} else if storm.Err() == nil {
		c.failed.Add(1)
	}
}

// runStorm lets the crowds call for stormTime on virtual time. The callers begin at different times within one timeout.
func runStorm(t *testing.T, crowds ...*crowd) {
	synctest.Test(t, func(t *testing.T) {
		q := newHandshakeQueue(1, prometheus.NewGauge(prometheus.GaugeOpts{}))
		ctx, cancel := context.WithTimeout(t.Context(), stormTime)
		defer cancel()
		var callers sync.WaitGroup
		for _, c := range crowds {
			size := c.seconds * handshakesPerSecond
			for i := range size {
				callers.Go(func() {
					time.Sleep(c.timeout * time.Duration(i) / time.Duration(size))
					for ctx.Err() == nil {
						c.call(ctx, q)
					}
				})
			}
		}
		callers.Wait()
	})
}

// A caller such as curl waits for its handshake, and does not try again if it gets none.
func TestPatientCallersGetTheirHandshakesIfTheQueueTakesHalfOfTheirTimeout(t *testing.T) {
	patient := &crowd{seconds: 15, timeout: handshakeWait}
	runStorm(t, patient)
	if served, failed := patient.served.Load(), patient.failed.Load(); failed > served/100 {
		t.Errorf("%d callers were served, and %d timed out", served, failed)
	}
}

func TestFewHandshakesGoToPatientCallersThatAreAboutToLeave(t *testing.T) {
	for _, timeout := range []time.Duration{handshakeWait / 2, handshakeWait} {
		patient := &crowd{seconds: 2 * int(timeout.Seconds()), timeout: timeout}
		runStorm(t, patient)
		if served, capacity := float64(patient.served.Load()), handshakesPerSecond*stormTime.Seconds(); served < 0.9*capacity {
			t.Errorf("timeout of %v: %.0f callers were served, of a possible %.0f", timeout, served, capacity)
		}
	}
}

func TestPatientCallersDoNotStarveThoseThatLeaveSoon(t *testing.T) {
	patient := &crowd{seconds: 20, timeout: handshakeWait}
	hasty := &crowd{seconds: 2, timeout: 3 * time.Second}
	runStorm(t, patient, hasty)
	fairShare := (patient.served.Load() + hasty.served.Load()) * int64(hasty.seconds) / int64(hasty.seconds+patient.seconds)
	if served := hasty.served.Load(); served < fairShare/2 {
		t.Errorf("%d callers with a short timeout were served, but their share is %d", served, fairShare)
	}
}
