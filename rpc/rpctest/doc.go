// Package rpctest serves the real API from a real state machine, without Raft or network ports. Use the package to test
// administrative clients with the simulated clock of testing/synctest.
package rpctest
