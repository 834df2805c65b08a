package history

// Leave removes all queue entries of a session. Leave also releases seats that the queue has granted to the session but
// that the client has not collected yet.
type Leave struct {
	Result   Result  `json:"result,omitempty"`
	Released []Ended `json:"released,omitempty"`
}

// Book books seats for a job for a limited time (FBook), or cancels the booking (FCancel).
type Book struct {
	ID    string `json:"id"`
	Items []Item `json:"items,omitempty"`
	ForMS int64  `json:"for_ms,omitempty"`
	User  string `json:"user,omitempty"` // the only user who may use the booking
	// QueueMS is how long the booking waits in the queue. If QueueMS is 0 and no seats are free, the booking is
	// refused.
	QueueMS int64 `json:"queue_ms,omitempty"`

	Result   Result `json:"result,omitempty"`
	Replayed bool   `json:"replayed,omitempty"`
}

// Borrow borrows one seat for offline use for TermMS milliseconds.
type Borrow struct {
	Item   Item   `json:"item"`
	TermMS int64  `json:"term_ms"`
	User   string `json:"user,omitempty"`
	Host   string `json:"host,omitempty"`

	Result   Result  `json:"result,omitempty"`
	Replayed bool    `json:"replayed,omitempty"`
	Leases   []Lease `json:"leases,omitempty"`
}

// Return is either a client's return of a borrowed seat (FReturn) or an operator's revocation of one (FRevoke).
type Return struct {
	ID    uint64 `json:"id"`
	Token uint64 `json:"token,omitempty"`

	Result   Result  `json:"result,omitempty"`
	Released []Ended `json:"released,omitempty"`
}

// Policy replaces the policy. Name is the workload's label for the new policy.
type Policy struct {
	Name string `json:"name"`

	Result  Result `json:"result,omitempty"`
	Version uint64 `json:"version,omitempty"`
}
