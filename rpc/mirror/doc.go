// Package mirror makes a pool show the seats that a foreign licence server hands out, so that jobs can
// wait for them here. It is a client, and keeps no state of its own.
//
// Each report of the server is compared with our grants: the leases and bookings of jobs. A holder that
// no grant explains is an outsider. The mirror first reserves the outsiders' seats (see package mirrors),
// which is what keeps the count right, and then takes a lease in each name, which is what people see.
// Without a fresh report it reserves all seats.
//
// Of several processes, the one that the pulse names is active. That is no lock and need not be: the
// session of an outsider follows from its line in the report, so two processes take the same lease.
package mirror
