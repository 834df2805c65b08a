package access

import (
	"encoding/binary"
	"slices"
)

// MaxRevoked is how many revoked access tokens a table remembers. Each takes 8 bytes.
const MaxRevoked = 100_000

// Mark is the part of a digest by which a revoked access token is recognized.
func (d Digest) Mark() uint64 { return binary.BigEndian.Uint64(d[:]) }

// Revoked returns the marks of the revoked access tokens, oldest first. The caller must not modify them.
func (t *Table) Revoked() []uint64 { return t.indexes().revoked }

// WasRevoked reports whether the table remembers that an access token was revoked.
func (t *Table) WasRevoked(d Digest) bool { return slices.Contains(t.Revoked(), d.Mark()) }

// WithRevoked returns a table that also remembers the given marks. The two tables share their list, so the method may be
// called only once for a table and the tables that derive from it.
func (t *Table) WithRevoked(marks ...uint64) *Table {
	if len(marks) == 0 {
		return t
	}
	next := t.indexes()
	next.revoked = append(next.revoked, marks...)
	next.revoked = next.revoked[max(len(next.revoked)-MaxRevoked, 0):]
	return &next
}
