// Package rpctest serves the real API from a real state machine, without Raft or network ports. It lets clients that
// make operator calls be tested with the virtual clock of testing/synctest.
package rpctest
