// Package records writes the results of applied entries to files: the usage and denial history and, if configured,
// an audit log and a debug log in FlexNet's format.
//
// Applying an entry never waits for these files, and a failed write never stops the node. If a disk is too slow,
// records are dropped. The history and the audit log then record a gap, and the debug log catches up from the
// active leases. Only a snapshot waits for the files, because the entries that it covers are not replayed after a
// restart.
//
// Timestamps come from the log entries, so all nodes write the same history.
package records
