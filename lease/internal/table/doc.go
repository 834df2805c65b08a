// Package table provides the data structures of the ledger (lease.Ledger). They work with slots (row numbers) and
// keys, and contain no licensing rules.
//
//	Rows       stores rows by slot, with cheap copy-on-write snapshots
//	Groups     stores a list for each name, with cheap snapshots
//	Numbers    allocates the lowest free number
//	Index      finds a slot by a hash of its row
//	Due        orders slots by deadline
//	DueByPool  keeps one Due for each pool
//
// Each structure grows in small steps, so that no single command has to copy a large table. None of the structures is
// safe for concurrent use.
package table
