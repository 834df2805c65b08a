// Package usage aggregates the ledger's events for reports. It computes seat time and peak use, and
// finds the denials that no later grant canceled. The package has no influence on who gets a seat.
//
// Seat time is seats × cluster time, summed over all leases, and matches the pools' own counters. Peaks and
// concurrency count seats in use, so leases that share a seat are counted once.
package usage
