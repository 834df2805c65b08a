package agent

import (
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// maxEnviron limits how much of a process's environment is read. The value is the largest environment that Linux allows
// with the default stack size.
const maxEnviron = 2 << 20

// bookingOf returns the ID of the booking that a checkout should use. If the request names no booking, the ID comes
// from SEATKEEPER_BOOKING in the environment of the calling process. If that variable is not set either, the SDK reads
// SEATKEEPER_BOOKING from the agent's environment. The last case covers an agent that runs as the sidecar of a job.
func bookingOf(c caller, r *checkoutRequest) (id string, optional bool) {
	if r.Booking != "" {
		return r.Booking, r.BookingOptional
	}
	// /proc/PID/environ exists only on Linux, and only root and the owner of the process can read it.
	f, err := os.Open("/proc/" + strconv.Itoa(c.process.PID) + "/environ")
	if err != nil {
		return "", false
	}
	defer f.Close()
	environ, _ := io.ReadAll(io.LimitReader(f, maxEnviron))
	for variable := range strings.SplitSeq(string(environ), "\x00") {
		if id, ok := strings.CutPrefix(variable, client.EnvBooking+"="); ok && c.process.alive() { // guards against PID reuse
			return strings.Clone(id), true
		}
	}
	return "", false
}
