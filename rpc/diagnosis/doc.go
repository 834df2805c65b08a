// Package diagnosis serves the calls that look for what is wrong with one node: what it knows of
// itself and whom it reaches, its clocks, its log and its profiles. Every node answers for itself,
// with or without a leader. The answers are facts; seatkeeper doctor judges them.
package diagnosis
