// Package reports serves the calls that read many records. These calls include usage and denial reports, the renewal
// report, capacity planning, and lease listings that search, sort or count. Each node serves these calls from its own
// history database and its copy of the replicated state.
//
// Reports must not slow down checkouts, so only a few run at once. A report's memory depends on the size of its result,
// and not on the length of its period.
package reports
