// Package sim runs a whole cluster of real nodes, including Raft, in one process on virtual time (testing/synctest).
// The simulator injects partitions, crashes, stalls, frequent leader changes, clock drift and clock jumps. Simulated
// clients sleep, crash and resume. They also duplicate, delay and abandon requests. The invariants are checked after
// every applied entry. A seed reproduces a run, except for goroutine scheduling.
//
// In this package, one simulated run is called a "world". Each participant in a simulation (an "actor") has a separate
// random number stream. The participant that injects and undoes faults is called the "nemesis". A violation is a broken
// invariant, reported with its code, such as L2. Each client tracks whether it believes that it holds a lease (see
// lease.Belief).
//
// One run in three also exercises the license rules, and is called a "ruled" run. The -ruled flag raises the share to
// two in three. In those runs, the policy changes while seats are in use, and backups are restored. Clients wait in the
// queue with priorities and deadlines, make bookings, borrow seats, make partial checkouts, use license tokens and
// suites, and send batched heartbeats. Two editions of one feature are renewed with fewer seats while they are in use.
// Even with the license rules in effect, no lease may end early or late, and the
// usage records must match the leases.
//
// Every run checks safety, and every second run also checks liveness. Liveness means that waiting clients get every
// seat within a fixed time, once the faults are undone and all holders are gone. RunPoint lets tests repeat a scripted
// run with a power failure at each disk write in turn. Deliberate faults (Config.Sabotage) and the mutants in
// tools/mutants verify that these checks can fail.
//
// The nodes also compare their state hashes over the faulty network. The run fails if a node exits because its state
// hash differs.
//
// The checks share no logic with the code under test. The monitor builds an independent model from the commands and
// responses that it sees. From the replicated state, it reads only what an operator could query.
//
// "Real time" in a simulation means the virtual time that package synctest provides. The clocks of nodes and clients
// drift from real time, but by less than the allowed margin. Wall clocks may jump arbitrarily.
package sim
