package lease

import "slices"

// TrustVersion is the first log version in which the cluster stores trusted keys.
const TrustVersion = 5

const (
	// MaxTrustedKeys limits the keys that TrustKey commands add. Each key is parsed whenever a license is verified.
	MaxTrustedKeys = 1024
	// maxKeyLen is the length of a public key with the longest vendor name, which is followed by a hash and the key.
	maxKeyLen = MaxNameLen + 1 + 8 + 1 + 44
)

// TrustKey adds a vendor's public key to the trusted keys of all tenants, or removes it. The ledger only stores the keys.
// The proposer must normalize a key with license.ParsePublicKey, and verifies each license before it proposes it.
// Adding a stored key or removing an unknown one has no effect.
type TrustKey struct {
	Key    string
	Remove bool
	By     string
}

func (TrustKey) isCommand() {}

// TrustedKeys returns the stored public keys in sorted order. The caller must not modify the result.
func (ld *Ledger) TrustedKeys() []string { return ld.trustedKeys }

// TrustedKeys is like Ledger.TrustedKeys.
func (f *View) TrustedKeys() []string { return f.t.trustedKeys }

// Check refuses a command that is malformed, or that would exceed the limit, given the keys that are stored.
func (c TrustKey) Check(stored []string) *Refusal {
	if c.Key == "" || len(c.Key) > maxKeyLen {
		return refuse(Invalid, "a public key must have 1 to %d characters", maxKeyLen)
	}
	if !c.Remove && len(stored) >= MaxTrustedKeys && !slices.Contains(stored, c.Key) {
		return refuse(Invalid, "the limit of %d trusted keys has been reached; remove one with `seatkeeper license untrust`", MaxTrustedKeys)
	}
	return nil
}

func (ld *Ledger) trustKey(c TrustKey) Reply {
	if refusal := c.Check(ld.trustedKeys); refusal != nil {
		return Reply{Refusal: refusal}
	}
	switch at, found := slices.BinarySearch(ld.trustedKeys, c.Key); {
	case found && c.Remove:
		ld.trustedKeys = slices.Concat(ld.trustedKeys[:at], ld.trustedKeys[at+1:])
	case !found && !c.Remove:
		ld.trustedKeys = slices.Concat(ld.trustedKeys[:at], []string{c.Key}, ld.trustedKeys[at:])
	}
	return Reply{}
}

// resumeTrust sets the trusted keys after a restore. A cluster that restores its own backup keeps its current keys, so that
// a removed key stays removed. Any other cluster adds the backup's keys to its own, because it needs them to install
// renewals of the backup's licenses. The result may then exceed MaxTrustedKeys.
func (ld *Ledger) resumeTrust(old *Ledger, sameCluster bool) {
	if sameCluster {
		ld.trustedKeys = old.trustedKeys
		return
	}
	keys := slices.Concat(ld.trustedKeys, old.trustedKeys)
	slices.Sort(keys)
	ld.trustedKeys = slices.Compact(keys)
}

// TrustedKey adds a trusted key. Keys must be added in sorted order.
func (l *Loader) TrustedKey(key string) {
	if last := len(l.ledger.trustedKeys) - 1; last >= 0 && l.ledger.trustedKeys[last] >= key {
		l.fail("the trusted key %.80q is out of order", key)
	}
	l.ledger.trustedKeys = append(l.ledger.trustedKeys, key)
}
