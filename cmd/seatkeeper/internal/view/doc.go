// Package view formats what several commands print: tables of pools, licenses, leases and bookings, dates, and progress
// bars.
package view
