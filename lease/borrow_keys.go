package lease

import "slices"

// The keys that sign borrow tokens are part of the replicated state, so they survive leader changes, restarts and
// restores. A new key is generated outside the ledger and passed in a command, because the ledger must be
// deterministic. The last key in the list signs new borrow tokens, unless its private part is missing.

// MaxBorrowKeys limits how many old keys are kept to verify borrow tokens that are still valid. The limit is enough for
// weekly key rotation with borrow periods of several months.
const MaxBorrowKeys = 32

// BorrowKey is the current signing key for borrow tokens, or an older key whose tokens are still valid.
type BorrowKey struct {
	Kid    string
	Public [32]byte
	// Seed is the private key. It is zero once the key has been rotated out.
	Seed    [32]byte
	Created Date
	// Last is the latest expiry of any borrow token that the key has signed.
	Last Date
}

// String omits the private key, so that it cannot leak into logs.
func (k BorrowKey) String() string { return "borrow key " + k.Kid }

// GoString omits the private key from %#v output.
func (k BorrowKey) GoString() string { return k.String() }

// RotateBorrowKey installs a new signing key for borrow tokens. The previous public key is kept until the last
// token that it signed has expired.
type RotateBorrowKey struct {
	Kid          string
	Public, Seed [32]byte
	// IfNone installs the key only if the cluster has no signing key yet.
	IfNone bool
	By     string // who asked, for the audit trail
}

func (RotateBorrowKey) isCommand() {}

// String omits the private key, so that it cannot leak into logs.
func (c RotateBorrowKey) String() string { return "new borrow key " + c.Kid }

// GoString omits the private key from %#v output.
func (c RotateBorrowKey) GoString() string { return c.String() }

// signingKey returns the key that signs borrow tokens, or nil if there is none. If a restored backup had no keys, the
// list may hold only public keys from before the restore. A public key can verify borrow tokens but cannot sign them.
func (t *tables) signingKey() *BorrowKey {
	if n := len(t.keys); n > 0 && t.keys[n-1].Seed != [32]byte{} {
		return t.keys[n-1]
	}
	return nil
}

// signingKeyUntil returns the signing key, and records that its public key must be kept until the given date.
func (ld *Ledger) signingKeyUntil(until Date) *BorrowKey {
	key := ld.signingKey()
	if until > key.Last {
		longer := *key
		longer.Last = until
		ld.keys = append(slices.Clone(ld.keys[:len(ld.keys)-1]), &longer)
	}
	return ld.signingKey()
}

func (ld *Ledger) rotateBorrowKey(c RotateBorrowKey) Reply {
	if r := checkName("key ID", c.Kid, false); r != nil {
		return Reply{Refusal: r}
	}
	old := ld.signingKey()
	if old != nil && c.IfNone {
		return Reply{}
	}
	var kept []*BorrowKey
	for _, k := range ld.keys {
		if k.Kid == c.Kid {
			return Reply{Refusal: refuse(Invalid, "key %s already exists; nothing changed", c.Kid)}
		}
		if k.Last > ld.Calendar() {
			public := *k
			public.Seed = [32]byte{}
			kept = append(kept, &public)
		}
	}
	if len(kept) >= MaxBorrowKeys {
		return Reply{Refusal: refuse(Overloaded, "cannot rotate the key, because %d older keys still have valid borrow tokens; try again when the oldest tokens have expired", len(kept))}
	}
	ld.keys = append(kept, &BorrowKey{Kid: c.Kid, Public: c.Public, Seed: c.Seed, Created: ld.Calendar()})
	return Reply{}
}

// BorrowKeys returns the public keys that can verify borrow tokens. The current signing key comes last.
func (ld *Ledger) BorrowKeys() []BorrowKey {
	var out []BorrowKey
	for _, k := range ld.keys {
		if public := *k; public.Last > ld.Calendar() || k == ld.signingKey() {
			public.Seed = [32]byte{}
			out = append(out, public)
		}
	}
	return out
}

// BorrowSeed returns the private key of the current signing key if that key has the given ID. Use the
// private key only for signing, and do not log or store it.
func (ld *Ledger) BorrowSeed(kid string) (seed [32]byte, ok bool) {
	if k := ld.signingKey(); k != nil && k.Kid == kid {
		return k.Seed, true
	}
	return seed, false
}

// BorrowKeys returns all keys for borrow tokens, including the private key of the current signing key.
func (f *View) BorrowKeys() []*BorrowKey { return f.t.keys }

// Overdrawn returns the borrowed seats that operators have freed early.
func (f *View) Overdrawn() []Overdrawn { return f.t.overdrawn }

// BorrowKey adds a key for borrow tokens. The signing key must be added last.
func (l *Loader) BorrowKey(k BorrowKey) {
	if k.Kid == "" || slices.ContainsFunc(l.ledger.keys, func(x *BorrowKey) bool { return x.Kid == k.Kid || x.Seed != [32]byte{} }) {
		l.fail("borrow key %q is empty, is duplicated or follows the signing key", k.Kid)
	}
	l.ledger.keys = append(l.ledger.keys, &k)
}

// Overdrawn adds a record of borrowed seats that an operator freed early.
func (l *Loader) Overdrawn(o Overdrawn) {
	if o.Feature == "" || o.Count < 1 || o.End < 0 {
		l.fail("the record of borrowed lease %d, which was reclaimed early, is incomplete", o.ID)
	}
	l.ledger.overdrawn = append(l.ledger.overdrawn, o)
}

// keepKeys preserves the keys for borrow tokens when a backup is restored. The known argument is true if the current
// ledger is a later state of the cluster in the backup. If known is true, the current keys and records of reclaimed
// borrowed seats replace those in the backup. Otherwise only the current public keys are added, so that borrow tokens
// issued before the restore can still be verified.
func (ld *Ledger) keepKeys(old *Ledger, known bool) {
	if known {
		ld.keys, ld.overdrawn = old.keys, old.overdrawn
		return
	}
	var kept []*BorrowKey
	for _, k := range old.keys {
		if !slices.ContainsFunc(ld.keys, func(x *BorrowKey) bool { return x.Kid == k.Kid }) && k.Last > ld.Calendar() {
			public := *k
			public.Seed = [32]byte{}
			kept = append(kept, &public)
		}
	}
	ld.keys = append(kept, ld.keys...)
}

// CanSign reports whether the cluster has a key for signing borrow tokens.
func (ld *Ledger) CanSign() bool { return ld.signingKey() != nil }
