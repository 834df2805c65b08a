package doctor

import "github.com/seatkeeper/seatkeeper/cluster/storage"

// gossipKeyInUse returns the gossip key that this host's node encrypts with. gossipKeyInUse warns if the config file
// still has a key from before a rotation.
func (d *Doctor) gossipKeyInUse(configured [][]byte) []byte {
	keys, rotated, _ := storage.GossipKeys(d.Server.DataDir, configured)
	if !rotated {
		return configured[0]
	}
	d.warn("gossip/key", "", d.Server.File+" still has the gossip key from before a rotation, so this node could not rejoin with an empty data directory",
		"set gossip.key to the key that seatkeeper operator gossip rotate-key printed, and reload")
	return keys[0]
}
