// Package diagnosis implements the calls for troubleshooting one node. They report its state, its connectivity, its
// clocks, its log and its profiles. Each node responds for itself, even if there is no leader. The responses contain
// only facts, which "seatkeeper doctor" evaluates.
package diagnosis
