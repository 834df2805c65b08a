package fsm_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

func TestAuditOmitsTheContentOfCommandsThatChangeNothing(t *testing.T) {
	var line []byte
	n := &node{t: t, f: fsm.New(fsm.Options{Observe: func(l *raft.Log, e *logv1.Entry, o fsm.Outcome, ld *lease.Ledger, events []lease.Event) {
		line, _ = json.Marshal(fsm.Audit(l, e, o, ld, events))
	}})}
	data, err := fsm.EncodeLead(fsm.Lead{Node: "n1", ClusterID: "c1"}, startDate)
	n.log(data, err)
	n.apply(fsm.RaiseVersion{Version: fsm.LatestVersion})
	const content = "the_content"
	policy := lease.Policy{Groups: []lease.PolicyGroup{{Name: "g", Members: []string{content}}}}
	l := license()
	l.Entitlements[0].Feature = content
	for _, c := range []struct {
		cmd     lease.Command
		omitted string
	}{
		{lease.ApplyPolicy{Policy: policy, Expected: lease.AnyVersion}, ""},
		{lease.ApplyPolicy{Policy: policy, Expected: lease.AnyVersion}, "unchanged"},
		{lease.ApplyPolicy{Policy: lease.Policy{FoldCase: true, Groups: policy.Groups}, Expected: 99}, "refused"},
		{lease.InstallLicense{License: l}, ""},
		{lease.InstallLicense{License: l}, "refused"},
		{lease.SetPrices{Changes: []lease.PriceChange{{PriceKey: lease.PriceKey{Feature: content}, Cents: -1}}}, "refused"},
		{lease.UpdateMirror{Name: "unclaimed", Pools: []lease.ExternalChange{{ExternalKey: lease.ExternalKey{Feature: content}}}}, "refused"},
	} {
		st := n.f.Status()
		n.log(fsm.EncodeBatch(st.Epoch.Index, st.Now+1, startDate, []lease.Command{c.cmd}))
		hasContent := strings.Contains(string(line), content)
		saysWhy := strings.Contains(string(line), `"omitted":"`+c.omitted+`"`)
		if hasContent != (c.omitted == "") || saysWhy != (c.omitted != "") {
			t.Errorf("%T, want omitted %q: %s", c.cmd, c.omitted, line)
		}
	}
}
