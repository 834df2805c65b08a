// Package top implements "seatkeeper top", a full-screen view of pools and leases, and "seatkeeper monitor", which
// streams a node's log.
package top
