// Package records writes down what a node applies: the history of usage and denials and, where
// they are configured, an audit log and a debug log in FlexNet's format.
//
// Its one rule: applying an entry never waits for these files, and a failed write never stops the
// node. What a slow disk cannot take is left out; history and audit log record the gap, and the
// debug log catches up from the live leases. Only a snapshot waits for the files, because the
// entries that it covers are not applied again after a restart.
//
// Dates come from the applied entries, so all nodes write the same history.
package records
