// Package usage aggregates the ledger's events for reports. It computes seat time and peak use, and finds the denials
// that were not followed by a successful retry. The package has no influence on who gets a seat.
//
// Seat time is the number of seats multiplied by the cluster time that they were held, summed over all leases. The sum
// matches the usage counter that the ledger keeps for each pool. Peaks and concurrency count seats in use, so leases
// that share a seat are counted once.
package usage
