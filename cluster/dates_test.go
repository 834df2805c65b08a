package cluster

import (
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestTheClockInTheMiddleCounts(t *testing.T) {
	said := func(by ...time.Duration) (list []ahead) {
		for i, d := range by {
			list = append(list, ahead{id: string(rune('a' + i)), by: d, known: d != silent})
		}
		return list
	}
	const years = 10 * 365 * 24 * time.Hour
	for _, c := range []struct {
		name   string
		said   []ahead
		middle time.Duration
		agreed bool
		wrong  string
	}{
		{"alone", said(0), 0, true, ""},
		{"all alike", said(0, time.Second, -time.Second), 0, true, ""},
		{"the leader is off", said(0, -years, -years+time.Second), -years + time.Second, true, "node a: its clock differs from the other nodes' by 87599h59m59s"},
		{"another is off", said(0, years, time.Second), time.Second, true, "node b: its clock differs"},
		{"of two the one behind", said(0, years, silent), 0, false, "clocks disagree"},
		{"no majority answers", said(0, silent, silent), 0, false, ""},
		{"nobody agrees", said(0, years, -years), 0, false, "clocks disagree"},
	} {
		got := compareClocks(c.said)
		if got.middle != c.middle || got.agreed != c.agreed || !strings.Contains(strings.Join(got.wrong, "; "), c.wrong) || (c.wrong == "") != (len(got.wrong) == 0) {
			t.Errorf("%s: %+v", c.name, got)
		}
	}
}

// silent stands for a node that does not answer.
const silent = time.Duration(1<<63 - 1)

// A leader whose clock is ten years ahead ends no license; after a weekend for which all nodes
// were off they have the date at once.
func TestLicenseDatesFollowAMajorityOfClocks(t *testing.T) {
	onWires(t, func(t *testing.T) {
		dir := t.TempDir()
		var off [3]atomic.Int64
		var nodes []*Node
		for i, name := range []string{"n1", "n2", "n3"} {
			var join []string
			if i > 0 {
				join = []string{gossipAddr(nodes[0])}
			}
			cfg := testConfig(t, name, filepath.Join(dir, name), 3, join...)
			cfg.wall = func() time.Time { return time.Now().Add(time.Duration(off[i].Load())) }
			nodes = append(nodes, start(t, cfg))
		}
		leader := leaderOf(t, nodes...)
		date := func() (ahead time.Duration, held bool) {
			leader = leaderOf(t, nodes...)
			<-time.After(DefaultTick / 10) // on virtual time; an entry for each poll would be thousands of syncs
			_, _ = leader.Propose(t.Context(), lease.Tick{})
			leader.fsm.Read(func(b *lease.Ledger) { ahead, held = time.Until(b.Calendar().Time()), b.HeldSince != 0 })
			return ahead, held
		}
		wrong := func(n *Node) *atomic.Int64 {
			for i := range nodes {
				if nodes[i] == n {
					return &off[i]
				}
			}
			return nil
		}

		wrong(leader).Store(int64(10 * 365 * 24 * time.Hour))
		eventually(t, "the leader's clock is put right by the others' and named", func() bool {
			ahead, held := date()
			return !held && ahead < time.Minute && anyContains(leader.Alarms(), leader.ID(), "its clock differs from the other nodes' by")
		})

		for i := range off {
			off[i].Store(int64(4 * 24 * time.Hour))
		}
		eventually(t, "the date on which all agree is taken over", func() bool {
			ahead, held := date()
			return !held && ahead > 4*24*time.Hour-time.Minute
		})
		eventually(t, "no alarm to be left", func() bool { return !anyContains(leaderOf(t, nodes...).Alarms(), "clock") })
	})
}
