package gateway

import (
	"io"

	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

const (
	// BodyCopies is how often the bytes of a request are in memory: as they arrived, in one buffer, and decoded.
	BodyCopies = 3
	// objectBytes covers a message that a JSON object decodes to, and its copy for the handler.
	objectBytes = 512
)

// Claim reserves the memory of one request.
type Claim interface {
	// Add reserves more memory, or returns the gRPC status with which to refuse the request.
	Add(bytes int) error
	// Release frees all memory. It may be called more than once.
	Release()
}

// ReadClaimed is like io.ReadAll, but reserves memory as the bytes arrive. A slow sender therefore occupies little.
func ReadClaimed(r io.Reader, claim Claim) ([]byte, error) {
	return io.ReadAll(claimedReader{r, claim})
}

type claimedReader struct {
	r     io.Reader
	claim Claim
}

func (c claimedReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	if refusal := c.claim.Add(BodyCopies * n); refusal != nil {
		return 0, refusal
	}
	return n, err
}

// itemMemory is like wire.ItemMemory, for JSON.
func itemMemory(data []byte) int {
	total := 0
	quoted := false
	for i := 0; i < len(data); i++ {
		switch c := data[i]; {
		case c == '"':
			quoted = !quoted
		case quoted && c == '\\':
			i++
		case quoted:
		case c == '{':
			total += objectBytes
		case c == ',' || c == '[':
			total += wire.ItemBytes
		}
	}
	return total
}
