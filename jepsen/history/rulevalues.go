package history

// Leave removes all queue entries of a session. Leave also releases seats that the queue has granted to the session but
// that the client has not collected yet.
type Leave struct {
	Result   Result  `edn:"result,omitempty"`
	Released []Ended `edn:"released,omitempty"`
}

// Book books seats for a job for a limited time (FBook), or cancels the booking (FCancel).
type Book struct {
	ID    string `edn:"id"`
	Items []Item `edn:"items,omitempty"`
	ForMS int64  `edn:"for-ms,omitempty"`
	User  string `edn:"user,omitempty"` // the only user who may use the booking
	// QueueMS is how long the booking waits in the queue. If QueueMS is 0 and no seats are free, the booking is
	// refused.
	QueueMS int64 `edn:"queue-ms,omitempty"`

	Result   Result `edn:"result,omitempty"`
	Replayed bool   `edn:"replayed,omitempty"`
}

// Borrow borrows one seat for offline use for TermMS milliseconds.
type Borrow struct {
	Item   Item   `edn:"item"`
	TermMS int64  `edn:"term-ms"`
	User   string `edn:"user,omitempty"`
	Host   string `edn:"host,omitempty"`

	Result   Result  `edn:"result,omitempty"`
	Replayed bool    `edn:"replayed,omitempty"`
	Leases   []Lease `edn:"leases,omitempty"`
}

// Return is either a client's return of a borrowed seat (FReturn) or an operator's revocation of one (FRevoke).
type Return struct {
	ID    uint64 `edn:"id"`
	Token uint64 `edn:"token,omitempty"`

	Result   Result  `edn:"result,omitempty"`
	Released []Ended `edn:"released,omitempty"`
}

// Policy replaces the policy. Name is the workload's label for the new policy.
type Policy struct {
	Name string `edn:"name"`

	Result  Result `edn:"result,omitempty"`
	Version uint64 `edn:"version,omitempty"`
}
