package cluster

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/cluster/transport"
)

// maxGossipKeys allows for several interrupted key rotations. The number of keys is limited because a node tries every
// key on each packet that it cannot decrypt.
const maxGossipKeys = 8

// keyring changes the gossip keys of a running node.
type keyring struct {
	node       *Node
	mu         sync.Mutex // serializes all key changes
	configured [][]byte   // the keys from the config
}

// SetGossipKeys applies the gossip keys of a reloaded config. The first key encrypts outgoing gossip, and any of the
// keys can decrypt incoming gossip. Keys set by ChangeGossipKeys stay in use unless the configured keys have changed.
// Enabling gossip encryption requires a restart.
func (n *Node) SetGossipKeys(configured [][]byte) error { return n.keyring.reload(configured) }

func (k *keyring) reload(configured [][]byte) error {
	n := k.node
	if n.gossip == nil {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	keys, rotated, err := storage.GossipKeys(n.cfg.DataDir, configured)
	if err == nil {
		err = n.gossip.SetKeys(keys)
	}
	if err != nil || rotated {
		return err
	}
	k.configured = configured
	return storage.ForgetGossipKeys(n.cfg.DataDir)
}

// ChangeGossipKeys switches this node to the keys with the given IDs, saves them for the next start, and returns the
// IDs in use. The fresh argument optionally supplies a new key, which the list of IDs may refer to. If the list of IDs
// is empty, the keys do not change.
func (n *Node) ChangeGossipKeys(ids []string, fresh []byte) (inUse []string, err error) {
	return n.keyring.change(ids, fresh)
}

func (k *keyring) change(ids []string, fresh []byte) (inUse []string, err error) {
	n := k.node
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case n.gossip == nil || len(k.configured) == 0:
		return nil, errors.New("gossip is not encrypted: set gossip.key on all nodes and restart them")
	case len(ids) > maxGossipKeys:
		return nil, fmt.Errorf("too many gossip keys: got %d, the limit is %d", len(ids), maxGossipKeys)
	case len(fresh) != 0 && len(fresh) != gossipKeyLen:
		return nil, fmt.Errorf("invalid gossip key length %d: must be %d bytes", len(fresh), gossipKeyLen)
	}
	known := append(n.gossip.Keys(), fresh)
	var keys [][]byte
	for _, id := range ids {
		at := slices.IndexFunc(known, func(key []byte) bool { return len(key) > 0 && transport.GossipKeyID(key) == id })
		if at < 0 {
			return nil, fmt.Errorf("%s has no gossip key %.20q: check whether another key rotation is in progress", n.id, id)
		}
		keys = append(keys, known[at])
	}
	if len(keys) > 0 {
		if err := storage.WriteGossipKeys(n.cfg.DataDir, k.configured, keys); err != nil {
			return nil, err
		}
		if err := n.gossip.SetKeys(keys); err != nil {
			return nil, err
		}
		n.log.Info("gossip keys changed", "ids", ids)
	}
	for _, key := range n.gossip.Keys() {
		inUse = append(inUse, transport.GossipKeyID(key))
	}
	return inUse, nil
}

// GossipKeys returns the gossip keys in use. The first key encrypts.
func (n *Node) GossipKeys() [][]byte {
	if n.gossip == nil {
		return nil
	}
	return n.gossip.Keys()
}

// gossipKeysAtStart returns the gossip keys to use at startup.
func gossipKeysAtStart(cfg Config) ([][]byte, error) {
	keys, rotated, err := storage.GossipKeys(cfg.DataDir, cfg.GossipKeys)
	if err != nil {
		return nil, err
	}
	if !rotated {
		return keys, storage.ForgetGossipKeys(cfg.DataDir)
	}
	cfg.Logger.Warn("using the rotated gossip key from the data directory: add it to the config, or this node cannot rejoin if it loses its data directory")
	return keys, nil
}
