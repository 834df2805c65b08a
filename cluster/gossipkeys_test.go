package cluster

import (
	"bytes"
	"testing"

	"github.com/seatkeeper/seatkeeper/cluster/transport"
)

func TestRotatedGossipKeyIsKeptUntilTheConfigurationChangesTheKeys(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		key := func(b byte) []byte { return bytes.Repeat([]byte{b}, gossipKeyLen) }
		configured, rotated, edited := key(1), key(2), key(3)
		cfg := testConfig(t, "n", t.TempDir(), 1)
		cfg.GossipKeys = [][]byte{configured}
		n := start(t, cfg)
		uses := func(when string, want []byte) {
			t.Helper()
			if ids, err := n.ChangeGossipKeys(nil, nil); err != nil || len(ids) != 1 || ids[0] != transport.GossipKeyID(want) {
				t.Errorf("after %s: keys %v, %v", when, ids, err)
			}
		}
		ids := []string{transport.GossipKeyID(rotated)}
		_, err := n.ChangeGossipKeys(ids, nil)
		wantOneLineError(t, err, "has no gossip key")
		_, err = n.ChangeGossipKeys(ids, rotated[:16])
		wantOneLineError(t, err, "must be 32 bytes")
		uses("refusals", configured)

		_, err = n.ChangeGossipKeys(ids, rotated)
		must(t, err)
		must(t, n.SetGossipKeys(cfg.GossipKeys))
		uses("a reload", rotated)
		stop(t, n)
		n = start(t, cfg)
		uses("a restart", rotated)
		must(t, n.SetGossipKeys([][]byte{edited}))
		uses("an edit", edited)
		must(t, n.SetGossipKeys(cfg.GossipKeys))
		uses("reverting the edit", configured)
	})
}
