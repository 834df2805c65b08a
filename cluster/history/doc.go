// Package history stores a node's usage history in SQLite, and computes reports from it.
//
// Records are derived from applied log entries, so every node derives the same records with the same keys. A node tracks
// which ranges of the log its database covers. It can therefore copy the other ranges from a peer or a backup, and a
// report can say what it lacks. Applying an entry never waits for the database, and no failure here stops the node.
//
// DESIGN.md explains the records, the daily summaries and the reasons for them.
package history
