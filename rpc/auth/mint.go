package auth

import (
	"crypto/rand"

	"github.com/seatkeeper/seatkeeper/lease/access"
)

// Mint gives a token a new id and digest, and returns its text.
func Mint(t *access.Token) string {
	var id [access.IDBytes]byte
	var secret [access.SecretBytes]byte
	rand.Read(id[:])
	rand.Read(secret[:])
	text := access.Text(id, secret)
	t.ID, t.Digest, _ = access.Parse(text)
	return text
}
