package checker

import (
	"testing"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

func TestCheckFailsIfAHealthyLongRunningClientLosesItsSeat(t *testing.T) {
	const second = int64(1e9)
	holds := func(from, until int64) history.Op {
		return history.Op{Time: from * second, Process: history.Observer, Type: history.Info, F: history.FBelieve, Client: "steady-1",
			Value: &history.Believe{Lease: history.Lease{ID: 1, Feature: "desk"}, At: from * second, Until: until * second}}
	}
	ends := func(at int64, cause string) history.Op {
		return history.Op{Time: at * second, Process: history.Observer, Type: history.Info, F: history.FLost, Client: "steady-1",
			Value: &history.Lost{ID: 1, At: at * second, Cause: cause}}
	}
	fault := history.Op{Time: 2 * second, Process: history.Nemesis, Type: history.Info, F: history.FStart, Value: &history.Fault{ID: "f1-kill"}}
	end := history.Op{Time: 20 * second, Process: history.Nemesis, Type: history.Info, F: history.FPhase, Value: &history.Phase{Name: history.PhaseEnd}}
	released := ends(10, history.CauseReleased)
	for name, c := range map[string]struct {
		ops  []history.Op
		want Result
	}{
		"renewed in time":         {[]history.Op{holds(1, 7), fault, holds(6, 12), released, end}, Valid},
		"held when the run stops": {[]history.Op{holds(1, 7), fault}, Valid},
		"never renewed":           {[]history.Op{holds(1, 7), fault, end}, Invalid},
		"renewed too late":        {[]history.Op{holds(1, 7), fault, holds(8, 14), released, end}, Invalid},
		"revoked":                 {[]history.Op{holds(1, 7), fault, ends(3, "session_unknown"), end}, Invalid},
		"granted after the fault": {[]history.Op{fault, holds(6, 12), released, end}, Unknown},
		"never granted":           {[]history.Op{fault, end}, Unknown},
	} {
		for i := range c.ops {
			c.ops[i].Index = int64(i)
		}
		r, err := NewRun(Test{Steady: Steady{Feature: "desk", Holders: 1}}, c.ops, nil)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if report := Judge(r, Options{Only: []string{"C13"}}); report.Result != c.want {
			t.Errorf("%s: got %+v, want %s", name, report, c.want)
		}
	}
}
