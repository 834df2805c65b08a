// Package workload implements the clients that use the service while faults are injected. The clients check seats out
// and in, recover from lost connections and crashes, write to a resource that checks fencing tokens, read from every
// node, and create load surges.
//
// A worker is one client that performs one operation at a time. A Place is the network namespace that a worker connects
// from. A holder is a session that a worker manages itself, without the SDK's session logic. The Recorder writes the
// history.
//
// The history records what a client knew and when it knew it. An operation is recorded before its request is sent and
// again after the response arrives. The history never shows a client holding a lease earlier or later than the client
// really did.
//
// Workers use the same interfaces as real applications: SDK sessions (one per client, or several with batched
// heartbeats, as in the agent), the SDK's generated gRPC clients, and plain HTTP with JSON.
//
// Timestamps come from the Recorder's clock. Lease deadlines are computed with the SDK's clock and rules.
package workload
