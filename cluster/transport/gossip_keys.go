package transport

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"slices"

	"github.com/hashicorp/memberlist"
)

// SetKeys replaces the keys: the first one encrypts from now on, all of them decrypt.
func (g *Gossip) SetKeys(keys [][]byte) error {
	switch {
	case g.keyring == nil && len(keys) == 0:
		return nil
	case g.keyring == nil || len(keys) == 0:
		return errors.New("encryption of gossip is switched on and off by a restart only")
	}
	for _, key := range keys {
		if err := memberlist.ValidateKey(key); err != nil {
			return err
		}
	}
	for _, key := range keys {
		if err := g.keyring.AddKey(key); err != nil {
			return err
		}
	}
	if err := g.keyring.UseKey(keys[0]); err != nil {
		return err
	}
	for _, old := range slices.Clone(g.keyring.GetKeys()) {
		if !slices.ContainsFunc(keys, func(k []byte) bool { return bytes.Equal(k, old) }) {
			if err := g.keyring.RemoveKey(old); err != nil {
				return err
			}
		}
	}
	return nil
}

// KeyID is the GossipKeyID of the key that encrypts, or empty.
func (g *Gossip) KeyID() string {
	if g.keyring == nil {
		return ""
	}
	return GossipKeyID(g.keyring.GetPrimaryKey())
}

// GossipKeyID identifies a gossip key without revealing it: the key is long and random.
func GossipKeyID(key []byte) string {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte("seatkeeper gossip key id"))
	return hex.EncodeToString(mac.Sum(nil)[:4])
}
