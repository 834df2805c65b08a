// Package route chooses the node that a request is sent to. It does no I/O and does not read the clock.
//
// The addresses can belong to several clusters, which are told apart by the cluster ID that their nodes
// report. An empty ID matches any cluster, and is also used for nodes that report no ID.
//
// The package only ever chooses a configured address or an address from a cluster's member list.
package route
