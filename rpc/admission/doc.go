// Package admission decides which requests are worked on now, which wait, and which are refused.
//
// A request takes a Ticket from the Gate, enters, and leaves. Its Class says what it is worth
// under load. Each tenant has a room with a number of places and a line, in which its clients
// take turns. The one rule: other tenants can make a tenant wait, and never have it refused
// below its threshold. ../DESIGN.md has the reasons.
//
// The process clock bounds waiting here; it never reaches a lease.
package admission
