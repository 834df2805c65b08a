// Package root assembles the command tree of the seatkeeper binary.
package root
