package auth

import (
	"crypto/rand"

	"github.com/seatkeeper/seatkeeper/lease/access"
)

// Mint generates a new access token. It stores the ID and digest in t and returns the secret text.
func Mint(t *access.Token) string {
	var id [access.IDBytes]byte
	var secret [access.SecretBytes]byte
	rand.Read(id[:])
	rand.Read(secret[:])
	text := access.Text(id, secret)
	t.ID, t.Digest, _ = access.Parse(text)
	return text
}
