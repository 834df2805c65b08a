// Package fsm turns the ledger (lease.Ledger) into a Raft state machine. It encodes commands as log entries, applies
// them to the ledger, and writes and reads snapshots. The package is the only link between Raft and the licensing
// rules.
//
// Terms:
//
//	entry       one Raft log entry, which is a batch of commands with one cluster timestamp
//	epoch       one period of leadership, identified by the index of the Lead entry that started it
//	state hash  a hash chain over all entries that had an effect, and their results
//
// Apply is deterministic, and never skips an entry that it cannot read. Apply does no I/O, reads no clock and does not
// depend on map iteration order. If an entry is corrupt or has an unknown version, Apply stops the node, because
// continuing would make the replica diverge.
//
// Time comes only from the timestamps that the leader puts into entries. Entries from a leader that has been replaced
// are ignored, so only one leader's clock is in effect at a time.
package fsm
