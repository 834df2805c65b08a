// Package seatrequest has the steps that the seat commands, the Kubernetes gate and the job schedulers share. It parses
// feature selectors, counts free seats, holds bookings and reports the progress of a wait.
package seatrequest
