// Package workload implements the clients that use the service while faults are injected. They check seats
// out and in, recover from lost connections and crashes, write to a resource that checks fencing tokens, read
// from every node, and arrive in surges.
//
// A worker is one client that performs one operation at a time. A Place is the network namespace that it
// connects from. A holder is a session that a worker manages itself, without the SDK's session logic. The
// Recorder writes the history.
//
// The history records what a client knew and when it knew it. An operation is recorded before it is sent and
// again after its response arrives. The recorded interval in which a client believes it holds a lease never
// starts earlier or ends later than the real one.
//
// Workers use the same interfaces as real applications: SDK sessions (one per client, or several with batched
// heartbeats, as in the agent), the SDK's generated gRPC clients, and plain HTTP with JSON.
//
// Timestamps come from the Recorder's clock. Lease deadlines follow the SDK's own clock and rules.
package workload
