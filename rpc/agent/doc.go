// Package agent holds seats on behalf of the processes of one machine or pod. It serves a small HTTP and JSON
// API on a local socket, so that a program in any language can check out a seat without an SDK.
//
// A caller is the program at the other end of a connection. The agent identifies a caller by the user ID that the
// operating system reports, never by what the caller claims. A holder is the agent's record of one caller's seats.
// There are three kinds of holder, which differ in when the agent releases the seats:
//
//	process     when the process exits (identified by PID and start time, because PIDs are reused)
//	connection  when the connection closes
//	ttl         when the TTL passes without a renewal
//
// The agent opens a separate cluster session for each holder. The license's rules for sharing seats therefore apply as
// if each program used an SDK directly. The heartbeats of all sessions are sent in one batch.
//
// The agent releases a caller's seats as soon as the caller is gone. Seats stay checked out across a restart of the
// agent. The agent saves each session to disk before first using it, so that the session survives a restart. After a
// restart, the agent resumes the sessions of callers that still exist, with the same leases and fencing tokens. The
// agent releases the seats of callers that are gone.
//
// After a restart, each session with a TTL gets its full TTL again. A process keeps its session even if it changes its
// user ID.
//
// The agent locks its state directory, so a second agent refuses to start. If hosts share the directory and its lock does
// not work across hosts, several agents can start. Each agent then resumes a session only if it was saved under the same
// host name, or on the same machine since the last boot.
//
// The agent handles local failures as follows:
//
//   - If the disk of the state directory is full, the agent refuses new sessions. If the agent restarts while the disk is
//     full, it keeps trying to resume its sessions, and responds with the status 503 in the meantime.
//   - If a state file is corrupt, the agent adds ".damaged" to the file's name and logs the problem. The seats of the
//     session that was saved in the file expire.
//   - If the directory service does not respond, a new session gets the user name that the agent last found for the
//     caller's user ID. If the agent has no name for the user and the lookup times out, it responds with the status 503.
//   - If the directory service does not know the group in --socket-group, the agent's process exits with code 1, so that
//     systemd starts it again.
//
// The agent asks the SDK for the current state of a lease each time it responds. The field "valid" therefore becomes
// false before the cluster can grant the seat to another client. The agent reports no leases for a session that is
// still being resumed.
//
// Lease deadlines are measured on the clock of package client, which keeps running while the machine is suspended. The
// TTL between a caller and the agent uses a clock that stops during suspend, because a suspended program cannot send
// renewals.
package agent
