// Package admission implements admission control. It decides which requests run now, which wait and which are refused.
//
// A request gets a Ticket from the Gate, calls Enter before it runs and calls Leave afterward. Its Class sets its
// priority under load. Each tenant has a bucket, which consists of concurrency slots and a queue that serves the
// tenant's clients round-robin. The main invariant is that other tenants can delay a tenant's requests, but cannot
// cause them to be refused while the tenant is below its own limit. See ../DESIGN.md for the reasons.
//
// The process clock is used only to limit waiting. It never affects when a lease expires.
package admission
