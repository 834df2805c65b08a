// Package table holds the data structures of the ledger. They know slots and keys, and nothing
// about seats.
//
//	Rows       rows by slot, with copies that cost a few words
//	Numbers    the lowest free number
//	Index      slots by a hash of their rows
//	Due        slots by the time at which they fall due
//	DueByPool  one Due for each pool
//
// Each grows in small steps, so that no single command pays for moving a large table. None is safe
// for concurrent use.
package table
