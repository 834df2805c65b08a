//go:build linux

package e2e

import (
	"testing"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/exp/teatest/v2"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/top"
)

// One session of "seatkeeper top" shows new checkouts, follows a leader change, and revokes a lease.
func TestTopCommandKeepsUpdatingAcrossALeaderChange(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withFeatures(sampleFeature("cad", 10, longTTLProfile), sampleFeature("mesh", 2, longTTLProfile)))
	old := s.leader(t)
	screen := clitest.OpenTop(t, &top.Cluster{Conn: s.conn})
	screen.See("leader "+old.Name, "3 of 3 nodes online", "no seats are checked out")
	s.checkout(t, "cad", "ann", "ws1")
	s.checkout(t, "mesh", "kim", "ws2")
	screen.See("ann", "kim", "1 of 10")

	old.Kill()
	next := s.leader(t)
	screen.See("leader "+next.Name, "2 of 3 nodes online", "ann", "kim")

	screen.Type("/kim")
	screen.Until("kim alone", func(string) error {
		if screen.Row("ann ") >= 0 {
			return errNotYet
		}
		return nil
	})
	screen.Press(tea.KeyEnter)
	screen.Type("K")
	screen.See("Revoke mesh (1 seat) from kim on ws2?")
	screen.Type("y")
	screen.See("revoked mesh from kim on ws2")
	s.waitInUse(t, "mesh", 0)
	if n := s.inUse(t, "cad"); n != 1 {
		t.Errorf("%d seats of cad in use, want ann's", n)
	}
	screen.Type("q")
	screen.WaitFinished(t, teatest.WithFinalTimeout(waitTimeout))
}
