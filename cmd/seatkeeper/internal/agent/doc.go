// Package agent implements "seatkeeper agent", which runs the local agent of package rpc/agent as a process.
package agent
