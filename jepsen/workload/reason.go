package workload

import "github.com/seatkeeper/seatkeeper/rpc/client"

// The API reason codes that workers handle.
const (
	sessionUnknown = "session_unknown"
	fenced         = "fenced"
	staleRequest   = "stale_request"
)

// setReason sets an error's reason code. The assignment goes through a generic helper, because the harness must not
// import the package that defines the reason's type.
func setReason(e *client.Error, text string) { setString(&e.Reason, text) }

func setString[R ~string](r *R, text string) { *r = R(text) }

// reasonOf returns the API reason code of an error.
func reasonOf(err error) string { return string(client.ReasonOf(err)) }
