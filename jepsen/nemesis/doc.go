// Package nemesis injects faults into the cluster while clients use it.
//
// A Family is a kind of fault, and a fault is one injection of it. Each fault reports whether it took effect,
// with the observed evidence (its proof). A run is inconclusive if some family never took effect.
//
// Every fault is undone, either when it ends or when the nemesis stops. Effects that cannot be undone, such
// as clock drift or a replaced disk, are recorded.
//
// Faults can overlap. The nemesis tracks which nodes are working, and marks in the history the faults that
// leave no quorum, because no client can be served during those.
//
// The fault schedule depends only on the seed. The cluster's reaction also depends on the machine.
package nemesis
