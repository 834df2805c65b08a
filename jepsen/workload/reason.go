package workload

import "github.com/seatkeeper/seatkeeper/rpc/client"

// The API reason codes that workers handle.
const (
	sessionUnknown = "session_unknown"
	fenced         = "fenced"
	staleRequest   = "stale_request"
)

// setReason sets an error's reason code. It uses a generic helper, because the reason's type is defined in a
// package that the harness must not import.
func setReason(e *client.Error, text string) { setString(&e.Reason, text) }

func setString[R ~string](r *R, text string) { *r = R(text) }

// reasonOf returns the API reason code of an error.
func reasonOf(err error) string { return string(client.ReasonOf(err)) }
