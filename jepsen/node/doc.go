// Package node runs the servers under test as real processes. Each has its own network namespace, and keeps
// its data on its own fault-injecting disk.
//
// A Node is a name, an address and a disk, for which a server process may or may not be running. A server's
// clocks can be skewed (see Clock) without affecting the harness's own.
//
// Each run has a Ledger, a file that lists every resource that could outlive the harness: namespaces, mounts,
// cgroups and server processes. Resources are recorded there before they are created (processes right after
// they start), so that Clean can remove them even after the harness has crashed. Clean touches only the
// resources in the ledger.
package node
