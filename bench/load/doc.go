// Package load generates load and measures latency and throughput. The package does not depend on the system under
// test, so the benchmarks of Seatkeeper and of other systems use the same loop, histogram and report format.
//
// A Worker is one client that performs operations in sequence. A Step is a period of load with a fixed number of
// clients. A Row holds the results of one Step. A Report holds all rows for one system and describes the machine.
//
// A Fleet simulates separate programs, each with a separate connection. The programs run in several child processes
// (load processes), so that no process reaches its limit of open files. A Cluster measures how much memory and CPU time
// the servers use for those programs.
//
// In a closed loop, each client sends its next request when it gets the previous response. A slow server
// therefore receives fewer requests, so the results show throughput but not the latency that users would see
// under a fixed load.
//
// In an open loop, operations are scheduled at a fixed rate. Latency is measured from the scheduled start, even if the
// client was still busy then. Measuring from the scheduled start avoids coordinated omission (Gil Tene, "How NOT to
// Measure Latency"). Operations that were scheduled but never started are counted as unsent.
//
// Results from the warm-up are discarded, and the report states how long the warm-up was. All times come from the
// process's monotonic clock.
package load
