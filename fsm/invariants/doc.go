// Package invariants contains property-based tests of the licensing rules. It has no code
// outside its tests.
//
// The tests state what a user or a vendor can rely on. The tests compute their expectations from commands, responses
// and events, and track the holder of each seat themselves. The tests must not use Preview, the counters in Pools or
// the formulas of package lease. A test that reuses a formula from the implementation would also repeat any mistake in
// it.
//
// The list of properties is in properties_test.go.
package invariants
