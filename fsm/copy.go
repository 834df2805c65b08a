package fsm

import (
	"io"

	"github.com/seatkeeper/seatkeeper/lease"
)

// CopyLedger returns a ledger with the state of a view, which commands may change. It passes the state through the snapshot
// format, so that the copy shares no memory with the replicated state.
func CopyLedger(view *lease.View) (*lease.Ledger, error) {
	r, w := io.Pipe()
	defer r.Close()
	go func() { w.CloseWithError((&snapshot{view: view}).write(w)) }()
	state, err := readSnapshot(r, view.Header().LogVersion)
	return state.ledger, err
}
