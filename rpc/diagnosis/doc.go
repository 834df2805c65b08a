// Package diagnosis implements the calls for troubleshooting one node. The calls report the node's state, connectivity,
// clocks, log and profiles. Each node responds with its local information, even if there is no leader. The responses
// contain raw data, and "seatkeeper doctor" decides whether the data shows a problem.
package diagnosis
