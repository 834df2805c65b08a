// Package admission implements admission control. It decides which requests run now, which wait and which are refused.
//
// A request gets a Pass from the Gate, calls Enter before it runs and calls Leave afterward. The wire.Class of a request
// sets its priority under load. Each tenant has a bucket, which holds the tenant's concurrency slots and its queue of
// waiting requests. The queue serves the tenant's clients round-robin. The main invariant is that a tenant below its
// concurrency limit is never refused because of other tenants. Other tenants can only delay its requests. See
// ../DESIGN.md for the reasons.
//
// This package reads the local clock only to limit how long requests wait. The local clock never affects when a lease
// expires.
//
// A checkout that can only keep waiting for seats gives way to all other requests of a busy tenant (see Pass.Busy).
package admission
