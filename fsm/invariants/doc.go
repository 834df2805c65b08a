// Package invariants contains property-based tests of the licensing rules and of replicas. It has no code
// outside its tests.
//
// The tests state what a user or a vendor can rely on. Read them in this order:
//
//	properties_test.go  the list of properties
//	cluster_test.go     runs the commands of a program, and calls the checks
//	replica_test.go     compares a second state machine, which is restored from snapshots
//	account_test.go     the tests' own record of who holds which seats; safety_test.go has its invariants
//	listing_test.go     invariants that relate the ledger's listings before and after each command
//	generated_test.go   the properties whose programs come from package fsm/internal/generator
//
// Most other files have one property with its own, narrower programs.
//
// The account, and every prediction of a response, must be computed from commands, responses and events. They must not
// use Preview, the counters in Pools or the formulas of package lease, because a test that reuses a formula from the
// implementation would also repeat any mistake in it. The checks of listings do use them, so they find only
// contradictions.
package invariants
