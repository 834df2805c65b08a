// Package run executes and checks one run of the chaos harness. A run creates the cluster, starts the clients, injects
// the faults, waits for the cluster to recover, closes all sessions and stores the results.
//
// Each run writes a directory with these files:
//
//	test.json         seed, parameters, versions, pools and limits
//	history.jsonl     one operation per line
//	audit-NODE.jsonl  the log that each node applied, one entry per line
//	nemesis.jsonl     faults and their effects, leader changes and skipped faults
//	results.json      the verdicts
//	nodes/NODE/       the node's configuration, log and disk contents (backing/data)
//
// The verdict depends only on the files in the run's directory, so a stored run can be checked again.
package run
