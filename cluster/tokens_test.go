package cluster

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease/access"
)

// After a power failure, only one of three nodes comes back. It has not applied any entries yet, but it must still enforce
// authentication and accept the operator's access token.
func TestAccessTokensAreEnforcedAfterRestartWithoutQuorum(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		nodes := startThree(t)
		leader := leaderOf(t, nodes...)
		text := access.Text([8]byte{1}, [32]byte{2})
		id, digest, _ := access.Parse(text)
		first := fsm.CreateToken{First: true, Token: access.Token{ID: id, Digest: digest, Role: access.Admin}}
		if a, err := leader.Propose(t.Context(), first); err != nil || a.Reply.Refusal != nil {
			t.Fatal(err, a.Reply.Refusal)
		}
		alone := others(nodes, leader)[0]
		kept := filepath.Join(alone.cfg.DataDir, "tokens")
		eventually(t, "the tokens are saved to disk", func() bool { _, err := os.Stat(kept); return err == nil })
		again := map[string]Config{}
		for _, n := range nodes {
			cfg := n.cfg
			cfg.RaftAddr, cfg.GossipAddr = n.raftAddress, gossipAddr(n)
			again[n.ID()] = cfg
			crash(t, n)
		}

		alone = start(t, again[alone.ID()])
		if at := alone.FSM().Status().AppliedIndex; at != 0 {
			t.Fatalf("the node has applied entry %d without a quorum", at)
		}
		table, today := alone.Access()
		if token, problem := table.Judge(text, today); token == nil {
			t.Errorf("the admin's token: %s", problem)
		}
		if !table.Enforced() {
			t.Error("the node does not enforce authentication")
		}
		if now := time.Now().Add(-time.Minute).UnixMilli(); int64(today) < now {
			t.Errorf("token expiry is evaluated at %d, but the time is at least %d", today, now)
		}

		for id, cfg := range again {
			if id != alone.ID() {
				start(t, cfg)
			}
		}
		eventually(t, "the node uses the tokens of the replicated state again", func() bool {
			now, _ := alone.Access()
			own, _ := alone.FSM().Access()
			return own.Enforced() && now == own
		})
	})
}

func TestNodeWithoutALogDeletesLeftoverAccessTokens(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "tokens"), []byte("left"), 0o600); err != nil {
		t.Fatal(err)
	}
	start(t, testConfig(t, "new", dir, 1))
	if _, err := os.Stat(filepath.Join(dir, "tokens")); err == nil {
		t.Error("a new node has the tokens of an old one")
	}
}
