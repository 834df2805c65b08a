package gateway

import (
	"context"
	"io"
	"net/http"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

const (
	// BodyCopies is how often the bytes of a request are in memory: as they arrived, in one buffer, and decoded.
	BodyCopies = 3
	// objectBytes covers a message that a JSON object decodes to, and its copy for the handler.
	objectBytes = 512
	// responseFactor estimates the size of a response's JSON text from its size in protobuf.
	responseFactor = 6
)

// Claim reserves the memory of one request.
type Claim interface {
	// Add reserves more memory, or returns the gRPC status with which to refuse the request.
	Add(bytes int) error
	// AddResponse is like Add, for an estimate of the response. The Wait for that response corrects it.
	AddResponse(bytes int) error
	// Wait begins a wait, during which the given bytes are in memory. The wait lasts until the next Wait, Resume or Release.
	Wait(bytes int)
	Resume()
	// Release frees all memory. It may be called more than once.
	Release()
}

// claimResponse reserves the memory of a response before it is converted to JSON. It skips calls that may have had an
// effect, because they can no longer be refused.
func claimResponse(ctx context.Context, w http.ResponseWriter, response proto.Message) error {
	method, _ := runtime.RPCMethod(ctx)
	if claim := claimOf(w); claim != nil && wire.Methods[method].Safety(nil) == wire.ReadOnly {
		return claim.AddResponse(responseFactor * wire.Size(response))
	}
	return nil
}

// resumeForCall ends the request's wait. The API has its own limits, and a call may wait long for seats.
func resumeForCall(next runtime.HandlerFunc) runtime.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request, params map[string]string) {
		if claim := claimOf(w); claim != nil {
			claim.Resume()
		}
		next(w, r, params)
	}
}

// claimOf returns the claim of a request. It returns nil if the dashboard's event stream calls the API from within the node.
func claimOf(w http.ResponseWriter) Claim {
	for {
		switch outer := w.(type) {
		case *deadlineWriter:
			return outer.claim
		case interface{ Unwrap() http.ResponseWriter }:
			w = outer.Unwrap()
		default:
			return nil
		}
	}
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
