// Package cluster implements one Seatkeeper node. It replicates the state machine of package fsm with
// hashicorp/raft, discovers other nodes through gossip, and batches the commands of many clients into few log
// entries.
//
// A node's server ID consists of its name and its incarnation, a random value stored in its data
// directory. An epoch is one period of leadership. A newly elected leader first commits a Lead entry,
// which announces the new leader. It does not propose commands or serve requests until that entry is
// applied. Each period of leadership runs a clock, a proposer, a leadership verifier, an expiration
// loop and a watchdog under one context. These tasks all stop before the next period begins.
//
// A node never reports more than it knows. A proposal is either applied, certainly not in the log, or of unknown
// outcome (see ErrUnknown). The result of a read is returned only after a quorum has confirmed that the node was
// still the leader after the read.
//
// The package assumes that the leader's monotonic clock runs fast by at most one part in lease.MarginParts. The
// clock may stop or run arbitrarily slowly. Wall clocks are used only for license dates.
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
