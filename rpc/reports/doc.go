// Package reports serves the calls that read many records. These calls include usage and denial reports, capacity
// planning, and lease listings that search, sort or count. Each node serves these calls from its local history files
// and its copy of the replicated state.
//
// Reports must not slow down checkouts, so only a few run at once and each reads a limited number of records.
package reports
