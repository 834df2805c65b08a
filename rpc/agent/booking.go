package agent

import (
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// maxEnviron limits how much of a process's environment is read. It is the Linux limit for the default stack
// size.
const maxEnviron = 2 << 20

// bookingOf returns the booking that the request names, or else the SEATKEEPER_BOOKING variable of the
// calling process. If neither is set, the SDK uses the agent's own SEATKEEPER_BOOKING. That variable names
// the job's booking when the agent runs as a sidecar.
func bookingOf(c caller, r *checkoutRequest) (id string, optional bool) {
	if r.Booking != "" {
		return r.Booking, r.BookingOptional
	}
	// This file exists only on Linux, where only root and the process's own user can read it.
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
