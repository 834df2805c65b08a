// Package notify sends notifications about problems to a webhook or a command, for sites that do not run Prometheus.
//
// Package alarms decides what the problems are. The leader creates a notification once an alarm has lasted long
// enough. Before delivery, the leader stores the notification in the replicated state, so that a new leader can finish
// the delivery. The stored record is called a note. If the leader fails before recording a successful delivery, the
// next leader sends the notification again with the same ID. The stored notification is deleted some time after the
// problem is resolved, or after the resolution has been delivered if notify.resolved is set.
package notify
