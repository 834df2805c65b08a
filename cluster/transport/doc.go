// Package transport is the two ports on which nodes talk to each other.
//
// Raft's port carries Raft's messages and short questions about a node (Ask). Every connection
// begins with the server id that it is meant for, and with TLS both ends prove that they are nodes.
// Wrap adds what a node needs from any transport of Raft, also a simulated one.
//
// The gossip port finds the other nodes and spreads what each says of itself (Member). That is a
// hint and never the truth.
//
// Its one rule: what an outsider can cost on either port is bounded (limits.go). The package
// decides nothing about membership.
package transport
