// Package notify sends notifications about problems to a webhook or a command, for sites that do not run Prometheus.
//
// A condition is a current problem. Once a condition has persisted long enough, the leader creates a notification.
// The leader stores the notification as a note (a small record in the replicated state) before delivery, so a new
// leader can continue where the old one stopped. If a leader fails after delivering a notification but before
// recording the delivery, the notification is sent again with the same ID. The note is deleted some time after the
// condition is resolved.
package notify
