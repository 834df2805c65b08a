// Package nemesis injects faults into the cluster while clients use it.
//
// A Family is a kind of fault, such as a network partition. Each injected fault reports whether it took effect,
// together with the observed evidence. A run is inconclusive if some kind of fault never took effect.
//
// Every fault is undone, either when it ends or when the nemesis stops. Effects that cannot be undone, such
// as clock drift or a replaced disk, are recorded.
//
// Faults can overlap. This package tracks which nodes are working. The history marks each fault that leaves the cluster
// without a quorum, because no client can be served during that fault.
//
// The fault schedule depends only on the seed. The cluster's reaction to the faults also depends on the machine.
package nemesis
