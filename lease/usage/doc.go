// Package usage adds up the ledger's events for reports: seat time, peaks, and which denials were
// true ones. Nothing here decides about a seat.
//
// Seat time is seats × cluster time, summed over leases, and equals the pools' own counters. Peaks
// and concurrency count what was charged, so the leases of one share group count once.
package usage
