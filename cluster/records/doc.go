// Package records passes the results of applied entries to the usage history and, if configured, writes them to an
// audit log and to a debug log in FlexNet's format.
//
// Applying an entry never waits for these files, and a failed write never stops the node. If a disk is too slow
// or short of space, records are dropped. After dropping records, the history and the audit log note the gap. The
// debug log instead adds the lines needed to match the active leases. Taking a snapshot does wait for the files, because
// entries in the snapshot are not replayed after a restart and their records would be lost.
package records
