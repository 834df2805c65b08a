// Package reports answers the calls that read many records: usage, denials, plans, and leases that
// are searched, sorted or counted. Each node answers from its own files and its own ledger.
//
// Reports must not slow checkouts down, so few run at once and each has a limit on what it reads.
package reports
