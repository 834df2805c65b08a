package storage

import (
	"encoding/json"
	"os"
	"path/filepath"
)

// addressesFile holds the last known API address of each member, by server ID. The addresses are saved because gossip
// forgets a member that is down, while monitoring still identifies the member by its address.
const addressesFile = "api-addresses"

// ReadAPIAddresses returns the addresses that WriteAPIAddresses saved. The addresses are only informational, so an
// unreadable file yields nil instead of an error.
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
