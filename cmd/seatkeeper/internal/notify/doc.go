// Package notify reports what needs a person to one hook, for sites without Prometheus.
//
// A condition is something that is wrong now. Once it has lasted, the leader makes a notice of it and
// stores that as a note in the ledger before it calls the hook, so the next leader continues where
// this one stopped. A leader that dies between the call and its record has the notice delivered a
// second time, with the same id. The note goes when the condition has been over for a while.
package notify
