package agent

import (
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// maxEnviron bounds what is read of a process's environment: what Linux allows with its usual stack.
const maxEnviron = 2 << 20

// bookingOf is the booking that a request names, else the one that its caller was started with.
// Without either, the SDK takes the agent's own, which is the job's where the agent is a sidecar.
func bookingOf(c caller, r *checkoutRequest) (id string, optional bool) {
	if r.Booking != "" {
		return r.Booking, r.BookingOptional
	}
	// Only Linux has this file, and shows it to root and to the process's own user.
	f, err := os.Open("/proc/" + strconv.Itoa(c.process.PID) + "/environ")
	if err != nil {
		return "", false
	}
	defer f.Close()
	environ, _ := io.ReadAll(io.LimitReader(f, maxEnviron))
	for variable := range strings.SplitSeq(string(environ), "\x00") {
		if id, ok := strings.CutPrefix(variable, client.EnvBooking+"="); ok && c.process.alive() { // else the pid is another's
			return strings.Clone(id), true
		}
	}
	return "", false
}
