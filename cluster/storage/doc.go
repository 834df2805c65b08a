// Package storage manages a node's data directory: its identity, the Raft log and snapshots, and a few small files
// that must survive a restart.
//
// The package never returns corrupt data. Open validates the whole directory first, and reports corruption as a
// *DamageError that explains how to rebuild the node. After a write fails, no further writes are attempted, because
// the contents of the disk are unknown.
//
// A log entry passes through three layers. ParallelLog lets the leader replicate the entry while it is still being
// written. Log adds a checksum to the entry. Log also records its latest write in a separate file (the high-water
// mark), so that lost writes can be detected. The journal is a write-ahead log that makes the entry durable with one
// write and one fsync. The entry is later moved to the bolt database.
//
// The package does not depend on the network or on a running node. ../DESIGN.md explains the design.
package storage
