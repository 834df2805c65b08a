// Package storage is the data directory of a node: its identity, Raft's log and snapshots, and a
// few notes that must outlive a restart.
//
// Its one rule: return what was written, or nothing. Open reads and checks the whole directory
// first, and damage is a *DamageError that says how to rebuild the node. After a failed write
// there is no second one, because nobody knows what the disk has.
//
// An entry passes three layers. ParallelLog lets a leader send it while it is being written. Log
// adds a checksum and moves the mark, which shows when the newest writes are lost. The journal
// makes it durable with one write and one sync, and moves it to bolt later.
//
// The package knows neither the network nor a running node. ../DESIGN.md has the reasons.
package storage
