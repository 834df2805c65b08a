package wire

// PriorityALPN is a protocol name that a client adds to its TLS ClientHello if it holds seats or acts for an operator.
// A busy node serves such handshakes first. It never selects this protocol.
const PriorityALPN = "seatkeeper-priority"

// WaitingALPN is like PriorityALPN, for a client that holds no seat and waits for one. It gives up the priority that a
// resumed session has.
const WaitingALPN = "seatkeeper-waiting"

// MaxMirrorUpdate is the size in bytes of the largest MirrorUpdateRequest. An update must fit in one Raft log entry.
const MaxMirrorUpdate = 256 << 10

// The states of an ExternalChange whose pool is not simply listed.
const (
	PoolLoading = "loading"
	PoolMissing = "missing"
	PoolRemoved = "removed"
)
