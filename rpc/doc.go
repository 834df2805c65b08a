// Package rpc implements a node's API. The package authenticates each request, applies admission control and decodes
// the request. It then passes the request to the node, or redirects the caller to the leader. Licensing rules belong in
// package lease, not in this package.
//
// One port serves gRPC, the JSON API, the dashboard, health checks and metrics. The content type of a request selects
// gRPC or JSON. A JSON request is converted to the equivalent gRPC message and passes through the same interceptor, so
// both protocols get the same checks.
//
// A call passes through the packages listener, gateway (JSON only), auth, admission and decode, in that order. The
// interceptor in intercept.go runs the checks, and then calls a handler, which builds its response with package encode.
//
// This package has the handlers for seats, the wait queue, bookings, borrowing and backups. The management services are
// in package manage. The packages reports, signin and diagnosis each implement one further service.
//
// The package uses these terms:
//
//	refusal    A definite rejection with a reason. Package apierror maps each reason to an HTTP status
//	           and a gRPC code.
//	redirect   A follower's response to a call that needs the leader. It is 307 with a Location header
//	           for JSON, and UNAVAILABLE with a NotLeader detail for gRPC.
//	forward    Instead of redirecting, a follower can call the leader itself, for one hop only. Callers
//	           request this with "X-Seatkeeper-Forward: 1". It is the default for most JSON calls.
//	stale      A stale read is served from the node's local state, without contacting the leader.
//	pass       Tracks a request through admission control, and holds its concurrency slot. A request
//	           that waits for seats releases the slot while it sleeps.
//	ticket     The number of an entry in the wait queue.
//
// Every call has one of four outcomes: success, refusal, not applied, or unknown. A refusal says whether a retry can
// succeed. A call that was not applied (not_leader or overloaded) is safe to retry on any node. If the outcome is
// unknown, the client must retry with the same sequence number.
//
// This package reads the local clock only for request timeouts and waits. The local clock never affects when a lease
// expires.
package rpc
