// Command peers benchmarks etcd and Redis, and compares Seatkeeper with them.
//
// The command is a separate Go module, so that etcd, Redis and their clients are not dependencies of the main module.
// Load generation, timing and the report format come from bench/load. For each system, this package adds only the code
// to start its servers and the workers that perform the equivalent of a checkout. The servers are real processes that
// listen on the loopback interface. All servers keep their data on the same disk, with fsync enabled and otherwise
// default settings.
//
//	peers run -system etcd|redis …        benchmark one system and print a report
//	peers fleet …                         benchmark etcd with separate programs, as "seatkeeper bench fleet" does
//	peers compare …                       benchmark all systems, write docs/reference/benchmarks.md and the plots
//	peers builds BEFORE AFTER cycle …     alternate between two Seatkeeper builds and print the ratios
package main
