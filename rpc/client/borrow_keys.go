package client

import (
	"encoding/json"
	"path/filepath"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease/offline"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/disk"
)

// saveKeys replaces a cluster's public keys in a directory of borrowed seats. All clusters share one file, so it keeps the
// keys that verify the seats of other clusters.
func saveKeys(dir string, keys offline.Keys, cluster string) error {
	seatFiles.Lock()
	defer seatFiles.Unlock()
	all := offline.Keys{Keys: slices.Clone(keys.Keys)}
	seats, _ := readSeats(dir, nil) // a damaged key file has no keys to keep
	for _, seat := range seats {
		for _, key := range seat.keys.Keys {
			c, err := offline.Read(seat.saved.Token, offline.Keys{Keys: []offline.Key{key}})
			if err == nil && c.Cluster != cluster && !slices.Contains(all.Keys, key) {
				all.Keys = append(all.Keys, key)
			}
		}
	}
	data, err := json.Marshal(all)
	if err != nil {
		return err
	}
	return disk.WriteLine(filepath.Join(dir, keysFile), data)
}
