// Package run executes and checks one run of the chaos harness. A run creates the cluster, starts the clients, injects
// the faults, waits for the cluster to recover, closes all sessions and stores the results.
//
// Each run writes a directory with these files:
//
//	test.edn        seed, parameters, versions, pools and limits
//	history.edn     one operation per line
//	audit-NODE.edn  the log that each node applied, one entry per line
//	nemesis.edn     faults and their effects, leader changes and skipped faults
//	results.edn     the verdicts
//	nodes/NODE/     the node's configuration, log and disk contents (backing/data)
//
// The verdict depends only on the files in the run's directory, so a stored run can be checked again.
package run
