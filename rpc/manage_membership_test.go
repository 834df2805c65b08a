package rpc

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestAutopilotEndpointReportsClusterHealthInTheSameFormatAsConsul(t *testing.T) {
	n := newFakeNode(t)
	since := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	n.health = cluster.Autopilot{Healthy: false, FailureTolerance: 1, Leader: n.id, Voters: []string{n.id}, Servers: []cluster.ServerHealth{
		{Peer: cluster.Peer{ID: n.id, Name: "n1", Voter: true, Leader: true, Health: "alive"}, Contact: true, LastTerm: 3, LastIndex: 99, Healthy: true, StableSince: since},
		{Peer: cluster.Peer{ID: "n2-00000002", Name: "n2", Health: "left"}},
	}, Waiting: []cluster.WaitingServer{{ID: "n3-00000003", Why: "because"}}}
	s := startAPI(t, n, nil)
	var state pb.AutopilotStateResponse
	if err := protojson.Unmarshal([]byte(s.get(t, "/v1/operator/autopilot/state").text), &state); err != nil {
		t.Fatal(err)
	}
	if state.Healthy || state.FailureTolerance != 1 || state.Leader != n.id || len(state.Servers) != 2 || len(state.Waiting) != 1 {
		t.Fatalf("state %v", &state)
	}
	if x := state.Servers[0]; x.StableSince != "2026-03-01T12:00:00Z" || x.LastIndex != 99 || x.LastContactMs != 0 || !x.Healthy {
		t.Errorf("the leader is %v", x)
	}
	if x := state.Servers[1]; x.LastContactMs != -1 || x.Status != "left" || x.Healthy {
		t.Errorf("the server that never responded is %v", x)
	}
}

func TestMembershipCallsValidateInputAndReportFailures(t *testing.T) {
	n := newFakeNode(t)
	s := startAPI(t, n, nil)
	for path, body := range map[string]string{
		"/v1/operator/add-peer":     `{}`,
		"/v1/operator/retire-peer":  `{}`,
		"/v1/operator/admit-peer":   `{}`,
		"/v1/operator/replace-peer": `{"old":"n2"}`,
	} {
		if got := s.post(t, path, body); got.status != 400 || !strings.Contains(got.text, "missing") {
			t.Errorf("%s returned %d %s", path, got.status, got.text)
		}
	}
	if got := s.post(t, "/v1/operator/add-peer", `{"id":"n4","address":"h:1"}`); got.status != 200 || !strings.Contains(got.text, "n4@h:1") {
		t.Errorf("add-peer returned %d %s", got.status, got.text)
	}
	if got := s.post(t, "/v1/operator/replace-peer", `{"old":"n2","new":"n4","begun":true}`); got.status != 200 || !strings.Contains(got.text, `"done":true`) {
		t.Errorf("replace-peer returned %d %s", got.status, got.text)
	}
	n.set(func() { n.fail = errors.New("n2 is alive") })
	if got := s.post(t, "/v1/operator/replace-peer", `{"old":"n2","new":"n4"}`); got.status != 400 || !strings.Contains(got.text, "n2 is alive") {
		t.Errorf("a refusal is %d %s", got.status, got.text)
	}
	n.set(func() { n.fail = context.DeadlineExceeded })
	if got := s.post(t, "/v1/operator/replace-peer", `{"old":"n2","new":"n4"}`); got.status != 503 {
		t.Errorf("a timeout returned %d %s", got.status, got.text)
	}
	n.set(func() { n.leading = false })
	if got := s.get(t, "/v1/operator/autopilot/state"); got.status == 200 {
		t.Errorf("a follower returned %s", got.text)
	}
}

// A failed membership change is reported as an invalid request only if the node definitely refused it. An unknown outcome and a
// change that was not applied each have their own error reason.
func TestErrorOfAFailedMembershipChangeSaysWhetherItMayHaveBeenApplied(t *testing.T) {
	n := newFakeNode(t)
	s := startAPI(t, n, nil)
	n.set(func() {
		n.peers = append(n.peers, cluster.Peer{ID: "n2-00000002", Name: "n2", Voter: true, Health: "failed"})
	})
	for path, body := range map[string]string{
		"/v1/operator/add-peer":        `{"id":"n2"}`,
		"/v1/operator/replace-peer":    `{"old":"n2","new":"n4"}`,
		"/v1/operator/retire-peer":     `{"id":"n2"}`,
		"/v1/operator/remove-peer":     `{"id":"n2"}`,
		"/v1/operator/transfer-leader": `{"to":"n2"}`,
	} {
		for _, c := range []struct {
			err    error
			status int
			reason lease.Reason
		}{
			{fmt.Errorf("removing n2: %w (why)", cluster.ErrUnknown), 503, apierror.UnknownOutcome},
			{fmt.Errorf("removing n2: %w (why)", cluster.ErrNotApplied), 503, apierror.NotLeader},
			{errors.New("n2 does not want"), 400, lease.Invalid},
		} {
			n.set(func() { n.fail = c.err })
			wantRefusal(t, s.post(t, path, body), c.status, c.reason, "n2")
		}
	}
}

func TestRetirementThatMustWaitSaysWhyAndForHowLong(t *testing.T) {
	n := newFakeNode(t)
	s := startAPI(t, n, nil)
	for _, c := range []struct {
		err    error
		body   string
		status int
		want   string
	}{
		{&cluster.ProgramsUnawareError{Left: time.Microsecond}, `{"id":"n2","wait":true}`, 200, `"wait_ms":1,`},
		{fmt.Errorf("n2: %w", cluster.ErrCopyingHistory), `{"id":"n2","wait":true}`, 200, "fetching usage history"},
		{fmt.Errorf("n2: %w", cluster.ErrHistoryNotCopied), `{"id":"n2","wait":true}`, 200, "the leader's usage history"},
		{fmt.Errorf("n2: %w", cluster.ErrCopyingHistory), `{"id":"n2"}`, 400, "fetching usage history"},
		{nil, `{"id":"n2","wait":true}`, 200, `"failure_tolerance":0`},
	} {
		n.set(func() { n.fail = c.err })
		if got := s.post(t, "/v1/operator/retire-peer", c.body); got.status != c.status || !strings.Contains(got.text, c.want) {
			t.Errorf("%s after %v: %d %s", c.body, c.err, got.status, got.text)
		}
	}
}
