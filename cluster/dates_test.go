package cluster

import (
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestCompareClocksUsesTheMedianAndNamesOutliers(t *testing.T) {
	said := func(by ...time.Duration) (list []ahead) {
		for i, d := range by {
			list = append(list, ahead{id: string(rune('a' + i)), by: d, known: d != noResponse})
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
		{"single node", said(0), 0, true, ""},
		{"all agree", said(0, time.Second, -time.Second), 0, true, ""},
		{"the leader's clock is wrong", said(0, -years, -years+time.Second), -years + time.Second, true, "node a: its clock differs from the other nodes' by 87599h59m59s"},
		{"a follower's clock is wrong", said(0, years, time.Second), time.Second, true, "node b: its clock differs"},
		{"the earlier of two clocks is used", said(0, years, noResponse), 0, false, "clocks disagree"},
		{"no quorum responds", said(0, noResponse, noResponse), 0, false, ""},
		{"all disagree", said(0, years, -years), 0, false, "clocks disagree"},
	} {
		got := compareClocks(c.said)
		if got.middle != c.middle || got.agreed != c.agreed || !strings.Contains(strings.Join(lease.AlarmTexts(got.wrong), "; "), c.wrong) || (c.wrong == "") != (len(got.wrong) == 0) {
			t.Errorf("%s: %+v", c.name, got)
		}
	}
}

func TestSlowQueryDoesNotMakeACorrectClockLookWrong(t *testing.T) {
	before := time.UnixMilli(1_000_000)
	after := before.Add(10 * time.Millisecond)
	for reading, want := range map[time.Time]time.Duration{
		before:                   0,
		after:                    0,
		before.Add(-time.Second): -time.Second,
		after.Add(time.Hour):     time.Hour,
	} {
		if got := leastOffset(reading, before, after); got != want {
			t.Errorf("a reading %v after the start of the query gives the offset %v, want %v", reading.Sub(before), got, want)
		}
	}
}

// noResponse is the clock offset that marks a node that does not respond.
const noResponse = time.Duration(1<<63 - 1)

// A single clock that is ten years ahead does not make licenses expire. A small jump on which all clocks agree is accepted
// immediately.
func TestLicenseExpiryUsesTheDateOnWhichMostNodesAgree(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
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
			<-time.After(DefaultTick / 10) // poll slowly, because each poll writes a log entry to disk
			_, _ = leader.Propose(t.Context(), lease.Tick{})
			leader.fsm.Read(func(ld *lease.Ledger) { ahead, held = time.Until(ld.Calendar().Time()), ld.HeldSince != 0 })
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
		eventually(t, "the other clocks outvote the leader's, and an alarm names the leader", func() bool {
			ahead, held := date()
			return !held && ahead < time.Minute && anyContains(leader.Alarms(), leader.ID(), "its clock differs from the other nodes' by")
		})

		for i := range off {
			off[i].Store(int64(9 * time.Hour))
		}
		eventually(t, "the cluster adopts the date on which all clocks agree", func() bool {
			ahead, held := date()
			return !held && ahead > 9*time.Hour-time.Minute
		})
		eventually(t, "the clock alarm clears", func() bool { return !anyContains(leaderOf(t, nodes...).Alarms(), "clock") })
	})
}

func TestClusterDistrustsClocksThatJumpedWhileNodesWereRunning(t *testing.T) {
	const years = 3 * 365 * 24 * time.Hour
	restarted := ahead{known: true}
	jumped := ahead{known: true, witness: true, stepped: years}
	steady := ahead{known: true, witness: true}
	for name, c := range map[string]struct {
		voters []ahead
		want   bool
	}{
		"all were down":                      {[]ahead{restarted, restarted, restarted}, false},
		"all saw the jump":                   {[]ahead{jumped, jumped, jumped}, true},
		"two have restarted since":           {[]ahead{restarted, restarted, jumped}, true},
		"one ran through the outage":         {[]ahead{restarted, restarted, steady}, false},
		"one was paused during the outage":   {[]ahead{steady, steady, jumped}, false},
		"one has a correct clock":            {[]ahead{restarted, restarted, {known: true, witness: true, by: -years}}, true},
		"one has jumped beyond the others":   {[]ahead{restarted, restarted, {known: true, witness: true, by: years, stepped: years}}, false},
		"the jump is smaller than the limit": {[]ahead{{known: true, witness: true, stepped: 9 * time.Hour}}, false},
	} {
		if got := compareClocks(c.voters).contradicted; got != c.want {
			t.Errorf("%s: contradicted is %v", name, got)
		}
	}
}

// clockedCluster is a cluster of three nodes whose wall clocks are all wrong by one adjustable offset.
type clockedCluster struct {
	t     *testing.T
	nodes []*Node
	error atomic.Int64
}

func startClocked(t *testing.T) *clockedCluster {
	c := &clockedCluster{t: t}
	dir := t.TempDir()
	for _, name := range []string{"n1", "n2", "n3"} {
		var join []string
		if len(c.nodes) > 0 {
			join = []string{gossipAddr(c.nodes[0])}
		}
		cfg := testConfig(t, name, filepath.Join(dir, name), 3, join...)
		cfg.wall = func() time.Time { return time.Now().Add(time.Duration(c.error.Load())) }
		c.nodes = append(c.nodes, start(t, cfg))
	}
	c.waitFor("the first date", 0, "")
	eventually(t, "all nodes to have seen the date", func() bool {
		return !slices.ContainsFunc(c.nodes, func(n *Node) bool { return n.dates.stepped() == nil })
	})
	return c
}

func (c *clockedCluster) restartAll(clockError time.Duration) {
	var configs []Config
	for _, n := range c.nodes {
		configs = append(configs, restartConfig(n))
		stop(c.t, n)
	}
	c.error.Store(int64(clockError))
	for i, cfg := range configs {
		c.nodes[i] = start(c.t, cfg)
	}
}

// waitFor waits until the cluster's date differs from the real date by calendarError, and the leader has a calendar alarm that
// contains the text alarm. An empty text means that there must be no calendar alarm.
func (c *clockedCluster) waitFor(what string, calendarError time.Duration, alarm string) {
	c.t.Helper()
	eventually(c.t, what, func() (ok bool) {
		leader := leaderOf(c.t, c.nodes...)
		<-time.After(DefaultTick / 10)
		alarms := leader.Raised()
		leader.fsm.Read(func(ld *lease.Ledger) {
			ok = (time.Until(ld.Calendar().Time()) - calendarError).Abs() < lease.CalendarSlack
			alarms = append(alarms, ld.Raised("")...)
		})
		at := slices.IndexFunc(alarms, func(a lease.Alarm) bool { return a.Kind == lease.AlarmCalendar })
		if at < 0 {
			return ok && alarm == ""
		}
		return ok && alarm != "" && strings.Contains(alarms[at].Text, alarm)
	})
}

func (c *clockedCluster) confirm() {
	c.t.Helper()
	leader := leaderOf(c.t, c.nodes...)
	if a, err := leader.Propose(c.t.Context(), lease.ConfirmDate{Date: lease.DateOf(leader.Date())}); err != nil || a.Reply.Refusal != nil {
		c.t.Fatal(err, a.Reply.Refusal)
	}
}

func TestClusterRecoversFromWrongClocksOnAllNodes(t *testing.T) {
	const years = 3 * 365 * 24 * time.Hour
	const disputed = "while the nodes were running"
	for name, story := range map[string]func(c *clockedCluster){
		"a jump is ignored until the clocks return": func(c *clockedCluster) {
			c.error.Store(int64(years))
			c.waitFor("the jump to be disputed", 0, disputed)
			c.restartAll(years)
			c.waitFor("the dispute to outlast a restart", 0, disputed)
			c.error.Store(0)
			c.waitFor("the alarm to clear", 0, "")
		},
		"an administrator confirms a jump": func(c *clockedCluster) {
			c.error.Store(int64(years))
			c.waitFor("the jump to be disputed", 0, disputed)
			c.confirm()
			c.waitFor("the new date", years, "")
		},
		"a jump during a restart is corrected": func(c *clockedCluster) {
			c.restartAll(years)
			c.waitFor("the jump to be mistaken for an outage", years, "")
			c.error.Store(0)
			c.waitFor("the alarm", years, "is ahead of the nodes' clocks")
			c.confirm()
			c.waitFor("the right date", 0, "")
		},
	} {
		t.Run(name, func(t *testing.T) {
			onFakeNetwork(t, func(t *testing.T) { story(startClocked(t)) })
		})
	}
}

// Otherwise, an access token that is created at once would get its lifetime from the date on which the cluster stopped.
func TestLeaderKnowsTheDateBeforeItServesAfterAnOutage(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		const outage = 3 * 24 * time.Hour
		c := startClocked(t)
		c.restartAll(outage)

		_, today := leaderOf(t, c.nodes...).Access()
		if behind := time.Now().Add(outage).Sub(today.Time()); behind > dateTolerance {
			t.Errorf("the leader serves with a date that is %s behind", behind)
		}
	})
}
