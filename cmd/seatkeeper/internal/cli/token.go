package cli

import (
	"crypto/rand"

	"github.com/seatkeeper/seatkeeper/lease/access"
)

// FirstAdminDescription is the description of the access token that enables authentication.
const FirstAdminDescription = "first admin token"

// MintToken generates an access token locally. Only a digest of the token's secret is sent to the cluster. The request
// that registers the token can safely be retried.
func MintToken() (text, id string, digest []byte) {
	var name [access.IDBytes]byte
	var secret [access.SecretBytes]byte
	rand.Read(name[:])
	rand.Read(secret[:])
	text = access.Text(name, secret)
	id, sum, _ := access.Parse(text)
	return text, id, sum[:]
}
