package rpctest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/rpc/client"
)

func skipIfShort(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: starts thousands of programs")
	}
}

// handshakes returns how many handshakes the nodes have served.
func (f *farm) handshakes() (n int) {
	f.locked(func() { n = len(f.hellos) })
	return n
}

func TestGoodputStaysNearTheCapacityUnderAnyLoad(t *testing.T) {
	skipIfShort(t)
	for _, load := range []float64{0.5, 1, 2, 4} {
		t.Run(fmt.Sprint("load ", load), func(t *testing.T) {
			onFarm(t, 1, func(t *testing.T, f *farm) {
				const warmUp, measured = 30 * time.Second, 30 * time.Second
				programs := f.flow("default", load, warmUp, time.Hour)
				from, handshakesBefore := time.Now(), f.handshakes()
				offered := f.flow("default", load, measured, time.Hour)
				handshakes := f.handshakes() - handshakesBefore
				served := f.count(append(programs, offered...), func(p *program) bool { return p.gotSeat() && p.ended.After(from) })

				possible := min(float64(len(offered)), capacity*measured.Seconds())
				t.Logf("of what is possible, the handshakes are %.2f and the goodput is %.2f", float64(handshakes)/possible, float64(served)/possible)
				if float64(handshakes) <= 0.9*possible {
					t.Errorf("the node served %d handshakes, but could have served %.0f", handshakes, possible)
				}

				// The listener prefers handshakes that have waited long, so that fewer clients time out in a burst. The price is
				// that about a tenth of the handshakes lead to no seat under a lasting fourfold load.
				least := 0.9
				if load == 4 {
					least = 0.8
				}
				if float64(served) < least*possible {
					t.Errorf("%d programs got a seat, but %.0f could have", served, possible)
				}
			})
		})
	}
}

func TestNodeRecoversByItselfFromABurstOfStarts(t *testing.T) {
	skipIfShort(t)
	onFarm(t, 1, func(t *testing.T, f *farm) {
		const load, burst = 0.7, 10 * capacity
		for range burst {
			f.start("default", 0, time.Second)
		}
		f.flow("default", load, 45*time.Second, time.Second) // the spare capacity drains the burst in 33 s
		later := f.flow("default", load, 30*time.Second, time.Second)
		time.Sleep(2 * time.Second)
		f.wantNone(later, "have no seat after the burst has drained", func(p *program) bool { return !p.gotSeat() })
	})
}

func TestEveryTaskOfAJobArrayGetsASeatFromThreeNodes(t *testing.T) {
	skipIfShort(t)
	onFarm(t, 3, func(t *testing.T, f *farm) {
		tasks := f.flow("default", 20, 2*time.Second, time.Hour) // one node would need 40 s
		time.Sleep(35 * time.Second)
		f.wantNone(tasks, "have no seat", func(p *program) bool { return !p.gotSeat() })
	})
}

func TestManyHoldersKeepTheirSeatsWhenTheyAllReconnect(t *testing.T) {
	skipIfShort(t)
	onFarm(t, 3, func(t *testing.T, f *farm) {
		holders := f.flow("ci", 0.5, 60*time.Second, time.Hour) // the two other nodes need 15 s to reconnect them
		time.Sleep(7 * time.Second)
		f.killFirstNode()
		time.Sleep(45 * time.Second)
		f.wantNone(holders, "got no seat", (*program).failed)
		f.wantNone(holders, "lost their seats", (*program).hasLost)
	})
}

func TestProgramThatGetsNoHandshakeLearnsThatTheServerMayBeBusy(t *testing.T) {
	onFarm(t, 1, func(t *testing.T, f *farm) {
		hurried := f.run(0, func(ctx context.Context, c *client.Client, cfg client.SessionConfig) error {
			ctx, cancel := context.WithTimeout(ctx, handshakeTime/2)
			defer cancel()
			session, err := c.OpenSession(ctx, cfg)
			if err == nil {
				_, err = session.Checkout(ctx, client.Item{Feature: "default", Count: 1})
			}
			return err
		})
		time.Sleep(time.Second)
		f.wantNone([]*program{hurried}, "were not told", func(p *program) bool { return !strings.Contains(fmt.Sprint(p.err), "may be busy") })
	})
}
