package storage

import (
	"encoding/json"
	"os"
	"path/filepath"
)

// addressesFile holds the API address that each member had last, by id. Gossip forgets a member that
// is down, and monitoring knows it by that address.
const addressesFile = "api-addresses"

// ReadAPIAddresses returns what WriteAPIAddresses wrote; nothing if it cannot be read, since the
// addresses are only shown.
func ReadAPIAddresses(dir string) (byID map[string]string) {
	if data, err := os.ReadFile(filepath.Join(dir, addressesFile)); err != nil || json.Unmarshal(data, &byID) != nil {
		return nil
	}
	return byID
}

// WriteAPIAddresses saves the members' addresses for the next start.
func WriteAPIAddresses(dir string, byID map[string]string) error {
	data, err := json.Marshal(byID)
	if err != nil {
		return err
	}
	return writeSynced(filepath.Join(dir, addressesFile), string(data))
}
