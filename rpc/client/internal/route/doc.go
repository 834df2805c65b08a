// Package route chooses the node that a request is sent to. The package does no I/O and does not read the clock.
//
// The addresses can belong to several clusters, which are told apart by the cluster ID that their nodes report. An
// empty cluster ID matches any cluster. Nodes that do not report a cluster ID are given the empty ID.
//
// The package only ever chooses a configured address, an address from a cluster's member list, or one that the client has
// recalled from a file.
package route
