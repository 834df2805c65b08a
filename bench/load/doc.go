// Package load generates load and measures latency and throughput. It does not depend on the system under test,
// so benchmarks of Seatkeeper and of other systems use the same loop, histogram and report format.
//
// A Worker is one client that performs operations in sequence. A Step is a period of load with a fixed number
// of clients, and a Row holds its results. A Report holds all rows for one system and describes the machine.
//
// A Fleet simulates separate programs instead, each with its own connection. It spreads them over load processes, so
// that none reaches its limit of open files. A Cluster measures what those programs cost the servers.
//
// In a closed loop, each client sends its next request when it gets the previous response. A slow server
// therefore receives fewer requests, so the results show throughput but not the latency that users would see
// under a fixed load.
//
// In an open loop, operations are scheduled at a fixed rate. Latency is measured from the scheduled start, even
// if the client was still busy then. This avoids coordinated omission (Gil Tene, "How NOT to Measure Latency").
// Operations that were scheduled but never started are counted as unsent.
//
// Results from the warm-up are discarded, and the report states its length. All times come from the process's
// monotonic clock.
package load
