package view

import "fmt"

// MissingVoters describes a cluster that has fewer members than it should have voters. Otherwise it returns "".
func MissingVoters(members int, wanted uint32) string {
	if members == 0 || members >= int(wanted) {
		return ""
	}
	verb := "have"
	if members == 1 {
		verb = "has"
	}
	return fmt.Sprintf("only %d of %d voters %s joined the cluster", members, wanted, verb)
}

// LogVersion formats the newest Raft log format that a node supports. An unreachable node has the version 0, which
// leaves the cell empty.
func LogVersion(v uint32) string {
	if v == 0 {
		return ""
	}
	return fmt.Sprint(v)
}
