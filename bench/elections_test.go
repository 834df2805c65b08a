package bench

import (
	"slices"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/bench/load"
)

func TestSplitVoteCountsAsOneElectionAndIsExplained(t *testing.T) {
	logs := map[string]string{"n1": "10:00 raft: entering leader state\n", "n2": "10:00 raft: entering follower state\n"}
	target := &Target{Logs: func() (map[string]string, error) { return logs, nil }}
	add := target.watchElections(t.Context(), ValueElections)
	logs["n1"] += "10:01 raft: failed to contact quorum of nodes, stepping down\n10:02 api: something else\n"
	logs["n2"] += "10:02 raft: heartbeat timeout reached, starting election\n10:03 raft: Election timeout reached, restarting election\n10:04 raft: entering leader state\n"
	r := &load.Report{}
	add(r)
	if count, _ := r.Find(ValueElections); count.Value != 1 {
		t.Errorf("%v elections", count)
	}
	if len(r.Notes) != 4 || !slices.IsSorted(r.Notes) || !strings.HasSuffix(r.Notes[0], "stepping down (n1)") {
		t.Errorf("the notes are %q", r.Notes)
	}
}
