package storage

import (
	"encoding/json"
	"os"
	"path/filepath"
)

// These files hold the last known addresses of each member, by server ID. The addresses are saved because gossip
// forgets a member that is down. Monitoring still identifies such a member by its API address, and a restarted node looks
// for it at its gossip address.
const (
	addressesFile       = "api-addresses"
	gossipAddressesFile = "gossip-addresses"
)

// ReadAPIAddresses returns the addresses that WriteAPIAddresses saved.
func ReadAPIAddresses(dir string) map[string]string { return readByMember[string](dir, addressesFile) }

// WriteAPIAddresses saves the members' API addresses for the next start.
func WriteAPIAddresses(dir string, byID map[string]string) error {
	return writeByMember(dir, addressesFile, byID)
}

// ReadGossipAddresses returns the addresses that WriteGossipAddresses saved.
func ReadGossipAddresses(dir string) map[string]string {
	return readByMember[string](dir, gossipAddressesFile)
}

// WriteGossipAddresses saves the members' gossip addresses for the next start.
func WriteGossipAddresses(dir string, byID map[string]string) error {
	return writeByMember(dir, gossipAddressesFile, byID)
}

// readByMember returns nil for an unreadable file instead of an error, because a node can run without these files.
func readByMember[T any](dir, file string) (byID map[string]T) {
	if data, err := os.ReadFile(filepath.Join(dir, file)); err != nil || json.Unmarshal(data, &byID) != nil {
		return nil
	}
	return byID
}

func writeByMember[T any](dir, file string, byID map[string]T) error {
	data, err := json.Marshal(byID)
	if err != nil {
		return err
	}
	return writeSynced(filepath.Join(dir, file), string(data))
}
