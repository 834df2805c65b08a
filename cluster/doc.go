// Package cluster implements one Seatkeeper node. It replicates the state machine of package fsm with
// hashicorp/raft, discovers other nodes through gossip, and batches the commands of many clients into few log
// entries.
//
// A node's server ID is its name plus a random suffix, called the incarnation, which is stored in the data directory.
// An epoch is one period of leadership. A newly elected leader first commits a Lead entry, which announces the new
// leader. The new leader does not propose commands or serve requests until its Lead entry is applied. A leader runs
// background tasks that keep cluster time, propose commands, confirm leadership, expire leases and detect a hung disk.
// All of these tasks stop before the node can become leader again.
//
// A proposed command has one of three outcomes. It was applied, it is certainly not in the log, or the node cannot tell
// (see ErrUnknown). After each read, the leader asks a quorum to confirm that it is still the leader. Only then does it
// return the result.
//
// The package assumes that the leader's monotonic clock runs too fast by no more than the fraction 1/lease.MarginParts.
// Leases remain safe if that clock stops or runs slowly. Wall clocks are used only for license dates.
//
// Node holds the shared dependencies, and implements leadership, proposals, reads, backups and shutdown. Its other
// work is divided among components, each of which owns its fields and its background loop:
//
//	membership    members*.go    adds, promotes, replaces and retires members
//	discovery     discovery.go   gossip metadata, bootstrap and addresses
//	keyring       gossipkeys.go  gossip keys
//	succession    successor.go   ranks the voters that could take over
//	upgrades      versions.go    raises the log version
//	divergence    agree.go       compares state hashes
//	revertGuard   revert.go      protects committed entries from reverted nodes
//	forks         forks*.go      separates nodes whose logs have forked
//	dates         dates.go       compares wall clocks
//	spaceMonitor  space.go       watches free disk space
//	faults        alarms_*.go    alarms that only the affected node can detect
//	historyLink   history*.go    fetches missing usage history
//	savedTokens   tokens.go      saves the access tokens
//
// Subpackages manage the data directory (storage), the node-to-node ports (transport), and the usage history and
// log files (records).
//
// There are two ways to create a node. Start opens a real data directory and real ports. New takes its
// dependencies as arguments, which lets the simulator supply its own disks, networks and clocks and
// run whole clusters on virtual time. To support the simulator, the package has no package-level
// state, starts no goroutine that outlives Shutdown, opens no socket outside Start, and never waits
// without a deadline. DESIGN.md explains the design.
package cluster
