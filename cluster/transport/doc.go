// Package transport implements the two ports on which nodes communicate with each other.
//
// The Raft port carries Raft messages and short status queries (see Dialer.Ask). Every connection starts with a
// greeting line that names the target server ID. With TLS, both sides authenticate as nodes. Wrap adds acknowledgment
// tracking and message limits to any Raft transport, including a simulated one.
//
// The gossip port discovers other nodes and distributes each node's description of itself (see Member). Information
// from gossip may be outdated or wrong, so nodes treat it only as a hint.
//
// On both ports, the resources that an unauthenticated peer can consume are limited (see limits.go). The package
// makes no membership decisions.
package transport
