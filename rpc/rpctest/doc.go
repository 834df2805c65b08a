// Package rpctest serves the real API from a real ledger, without Raft and without ports, so that
// clients which make an operator's calls can be tested on the virtual time of testing/synctest.
package rpctest
