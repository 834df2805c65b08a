package checker

import "math"

// A restore undoes the writes that were acknowledged after the backup was taken. The undone entries stay in the log and
// their responses stay in the history, so the checks C1, C3, C4, C7, C8, C11 and C12 need no special handling. The log
// entry of a restore lists the removed leases as ended. This file has the helpers that the other checkers need.

// restore describes a restore from a backup. The field "at" is the log index of the restore, and "to" is the log index
// of the backup.
type restore struct{ at, to uint64 }

// undone reports whether a log entry was undone by a restore at or before the given index.
func (l *Log) undone(entry, before uint64) bool {
	for _, x := range l.restores {
		if x.to < entry && entry < x.at && x.at <= before {
			return true
		}
	}
	return false
}

// beforeRestores returns a cutoff time. Operations that were invoked before the cutoff cannot have been
// affected by a restore.
func (r *Run) beforeRestores() int64 {
	if len(r.log.restores) == 0 {
		return math.MaxInt64
	}
	first, t := r.log.restores[0].at, int64(math.MaxInt64)
	for _, a := range r.acks {
		if a.index >= first {
			t = min(t, a.pair.Invoke.Time)
		}
	}
	return t
}
