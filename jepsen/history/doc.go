// Package history defines the records that the chaos harness writes for the checkers. The records describe client
// operations and their outcomes, injected faults, the leases that clients believed they held, and the log that each
// node applied.
//
// A history is stored as JSON lines, with one operation on each line:
//
//	{"index":0,"time":1200,"process":3,"type":"invoke","f":"checkout","value":{…}}
//	{"index":1,"time":9100,"process":3,"type":"ok","f":"checkout","value":{…,"result":"granted"}}
//
// Every writer follows these rules, and every checker relies on them:
//
//   - "ok" means that the service gave a definite response. A denial is an "ok" whose "result" is
//     neither "granted" nor "done".
//   - "fail" means that the operation certainly had no effect, because no node was reached or a node
//     responded "not applied".
//   - "info" means that the outcome is unknown. The process number is never used again, and the
//     client continues under a new one (see NextProcess).
//   - The value of a completion repeats the request's fields and adds the response's fields.
//   - One invocation is one call by the application, even if the SDK retried it internally.
//     Op.Request identifies the request. A workload reuses it when it retries after an "info".
//   - Times are nanoseconds since the start of the run, on the harness's monotonic clock. An
//     invocation is timestamped before anything is sent, and a completion after the response has
//     arrived, so the recorded interval contains the true one.
//
// Client processes are numbered from 0. Faults belong to the process Nemesis (-1), and a client's view of its own leases
// belongs to the process Observer (-2). Their records have the type "info" and do not complete an invocation.
package history
