// Package encode converts the types of package lease to API messages. It is the counterpart of package decode.
// The package does not depend on a node, so commands can also use it to print local files in the API's format.
package encode

import (
	"math"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Millis converts d to milliseconds. It rounds down, so that a client never overestimates the time it has left.
func Millis(d time.Duration) uint32 {
	return uint32(min(max(d.Milliseconds(), 0), math.MaxUint32))
}

// Date formats a date as RFC 3339. The zero date gives an empty string.
func Date(c lease.Date) string {
	if c == 0 {
		return ""
	}
	return c.Time().Format(time.RFC3339)
}

// AppendReused appends an empty message to a list, and returns the list and the message. To avoid an allocation, it
// reuses a message that is left in the slice's spare capacity.
func AppendReused[M any](list []*M) ([]*M, *M) {
	n := len(list)
	if n == cap(list) {
		list = append(list, nil)
	}
	list = list[:n+1]
	if list[n] == nil {
		list[n] = new(M)
	}
	return list, list[n]
}

// AgeMillis converts an age to milliseconds. A negative age gives 0.
func AgeMillis(d time.Duration) uint64 { return uint64(max(0, d.Milliseconds())) }
