// Package agent holds seats on behalf of the processes of one machine or pod. It serves a small HTTP and JSON
// API on a local socket, so that a program in any language can check out a seat without an SDK.
//
// A caller is the peer of a connection. The agent identifies it by the user ID that the operating system
// reports, never by what the caller claims. A holder is the agent's record of one caller's seats. There are
// three kinds of holder, which differ in when the agent releases the seats:
//
//	process     when the process exits (identified by PID and start time, because PIDs are reused)
//	connection  when the connection closes
//	ttl         when the TTL passes without a renewal
//
// Each holder has its own session with the cluster, so the license's sharing rules treat two processes as
// they would treat two programs that use an SDK. The heartbeats of all sessions are sent in one batch.
//
// The agent releases a holder's seats as soon as the holder is gone, and holders survive a restart of the
// agent. To survive a restart, the agent saves each session to disk before it first uses the session. After a
// restart, it resumes the sessions of the holders that still exist, with the same leases and fencing tokens,
// and releases the seats of the others.
//
// The agent reports the state of a lease as the SDK computes it at that moment, so "valid" becomes false
// before the cluster can grant the seat to another client. It reports no leases for a session that is still
// being resumed.
//
// Lease deadlines rely on the clock assumptions of package client. A holder's TTL, in contrast, is measured
// on a clock that stops during suspend, because a suspended program cannot renew.
package agent
