// Package clock is the clock that leases are counted on: it goes on while the machine sleeps
// or is paused, and never goes back.
package clock
