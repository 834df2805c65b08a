// Package node runs the servers under test as real processes. Each server has a separate network namespace and a
// separate disk that can inject faults.
//
// A Node consists of a name, an address and a disk, and may have a running server process. A server's clocks can be
// skewed (see Clock) without affecting the harness's clocks.
//
// Each run has a Ledger, a file that lists every resource that could outlive the harness: namespaces, mounts, cgroups
// and server processes. A resource is recorded in the Ledger before it is created, and a process right after it starts.
// Clean can therefore remove everything even after the harness has crashed. Clean touches only the resources that the
// Ledger lists.
package node
