package wire

// MaxMirrorUpdate is the size in bytes of the largest MirrorUpdateRequest. An update must fit in one Raft log entry.
const MaxMirrorUpdate = 256 << 10

// The states of an ExternalChange whose pool is not simply listed.
const (
	PoolLoading = "loading"
	PoolMissing = "missing"
	PoolRemoved = "removed"
)
