// Package fsmtest builds log entries for the tests of other packages.
package fsmtest

import (
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Batch encodes commands as one log entry, as a leader does.
func Batch(epoch uint64, stamp lease.Time, cal lease.Date, cmds []lease.Command) ([]byte, error) {
	encoded := make([]fsm.Encoded, len(cmds))
	for i, cmd := range cmds {
		var err error
		if encoded[i], err = fsm.EncodeCommand(cmd); err != nil {
			return nil, err
		}
	}
	return fsm.JoinBatch(epoch, stamp, cal, encoded)
}
