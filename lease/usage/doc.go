// Package usage defines what the usage reports and the capacity planner have in common: which denied attempts belong to
// one request, which requests count as unmet demand, and how shared seats are counted. The package has no influence on who
// gets a seat.
package usage
