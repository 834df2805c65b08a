// Package reports serves the calls that read many records. These are usage and denial reports, capacity plans, and
// lease listings that search, sort or count. Each node serves them from its own history files and local state.
//
// Reports must not slow down checkouts, so only a few run at once and each reads a limited number of records.
package reports
