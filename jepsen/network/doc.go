// Package network gives each node and each group of clients a separate network namespace and address. A software switch
// inside the harness connects the namespaces.
//
// A port connects one namespace to the switch through a TUN device. A link is one direction between two
// ports. A rule describes how packets on a link are dropped or delayed. A fault is a named set of rules that
// are applied and removed together.
//
// Each fault counts the packets that it affects. A fault that affected no packet had no effect, however long
// it was active.
//
// The switch forwards whole IP packets, so faults affect TCP and UDP alike. No traffic leaves the namespaces,
// because the switch drops packets for unknown addresses. Delays use this process's timers, so they last at
// least as long as requested.
package network
