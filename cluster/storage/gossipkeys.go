package storage

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/seatkeeper/seatkeeper/internal/fileio"
)

// gossipKeysFile stores rotated gossip keys, because a node cannot write to its config file.
const gossipKeysFile = "gossip-keys"

type rotatedKeys struct {
	Replace []byte   `json:"replace"` // digest of the configured keys at the time of the rotation
	Keys    [][]byte `json:"keys"`
}

func digestOfKeys(keys [][]byte) []byte {
	sum := sha256.Sum256(slices.Concat(keys...))
	return sum[:]
}

// GossipKeys returns the gossip keys that the last key rotation saved. The configured keys are returned instead if
// there was no rotation, or if the configured keys have changed since then.
func GossipKeys(dir string, configured [][]byte) (keys [][]byte, rotated bool, err error) {
	path := filepath.Join(dir, gossipKeysFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return configured, false, nil
	}
	if err != nil {
		return nil, false, fmt.Errorf("%s cannot be read: %w", path, fileio.WithoutPath(err))
	}
	var saved rotatedKeys
	if json.Unmarshal(text, &saved) != nil || len(saved.Keys) == 0 {
		return nil, false, fmt.Errorf("%s is damaged: put the cluster's current gossip key in the config, then delete this file", path)
	}
	if !bytes.Equal(saved.Replace, digestOfKeys(configured)) {
		return configured, false, nil
	}
	return saved.Keys, true, nil
}

// WriteGossipKeys saves keys as the replacement for the configured keys.
func WriteGossipKeys(dir string, configured, keys [][]byte) error {
	text, err := json.Marshal(rotatedKeys{Replace: digestOfKeys(configured), Keys: keys})
	if err != nil {
		return err
	}
	return writeSynced(filepath.Join(dir, gossipKeysFile), string(text)+"\n")
}

// ForgetGossipKeys deletes the keys that WriteGossipKeys saved.
func ForgetGossipKeys(dir string) error { return removeSynced(dir, gossipKeysFile) }
