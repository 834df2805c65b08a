package lease

// ClusterSeed is the private half of the cluster key, whose public half vendors sign licences for.
// It is part of the state, so it survives nodes and is in backups. Zero means that there is none yet.
type ClusterSeed [32]byte

// String keeps the seed out of whatever prints it.
func (ClusterSeed) String() string { return "cluster key" }

// GoString does so for %#v.
func (s ClusterSeed) GoString() string { return s.String() }

// SetClusterKey gives the cluster its key, which is made outside because the rules know no chance.
// A key that is there stays: licences may be bound to it.
type SetClusterKey struct{ Seed ClusterSeed }

func (SetClusterKey) isCommand() {}

// offerClusterKey makes seed the key of a ledger that has none.
func (b *Book) offerClusterKey(seed ClusterSeed) {
	if b.clusterSeed == (ClusterSeed{}) {
		b.clusterSeed = seed
	}
}

// ClusterSeed is for signing only; ok is false while the cluster has no key.
func (b *Book) ClusterSeed() (seed ClusterSeed, ok bool) {
	return b.clusterSeed, b.clusterSeed != ClusterSeed{}
}

// ClusterSeed gives the key of a frozen ledger.
func (f *Frozen) ClusterSeed() (seed ClusterSeed, ok bool) {
	return f.t.clusterSeed, f.t.clusterSeed != ClusterSeed{}
}

// ClusterSeed sets the cluster key.
func (l *Loader) ClusterSeed(seed ClusterSeed) {
	if _, twice := l.b.ClusterSeed(); twice || seed == (ClusterSeed{}) {
		l.fail("the cluster key is empty or comes twice")
	}
	l.b.clusterSeed = seed
}

// Generation counts how often the fencing tokens were lifted: it rises with each restore and recovery.
func (b *Book) Generation() uint64 { return uint64(b.Floor) / generation }
