// Package bench measures a Seatkeeper cluster through its public API.
//
// A Target is the cluster under test. A Wire is a set of gRPC connections to the leader that bypass the SDK. Nodes
// controls the server processes if the benchmark started them. Each benchmark is a struct of settings with a Run method
// that adds rows, values and notes to a load.Report:
//
//	Fleet      separate programs with their own TLS connections: starts, cost per program, storms and reconnects
//	Site       the heartbeats of a large site in an open loop, with distant nodes and a frozen follower
//	Cycle      checkout and check-in, compared with the limits of gRPC and the disk
//	Heartbeat  renewals, sent as unary calls, on streams and in batches
//	Failover   the time from killing the leader under load to the next acknowledged checkout
//	Surge      the effect of a misbehaving tenant on a quiet one
//	Million    latency, memory, expiry, restarts and snapshots with a million leases
//
// The package only reports measurements. Neither the package nor its tests compare the results with thresholds, because
// the results depend more on the machine than on the code. The benchmarks use only what any client can see, which is
// responses and /metrics. The exceptions are Fleet, which asks the operating system for the resource use of the servers
// that it started, and Site, which delays their traffic and freezes one of them.
//
// Package load describes how latency is measured.
package bench
