// Package sim runs a whole cluster of real nodes, including Raft, in one process on virtual time
// (testing/synctest). It injects partitions, crashes, stalls, leader flapping, clock drift and clock jumps. Its
// clients sleep, crash and resume, and they duplicate, delay and abandon requests. The invariants are checked after
// every applied entry. A seed reproduces a run, except for goroutine scheduling.
//
// A world is one simulated run. An actor is a participant with its own random number stream. The
// "nemesis" is the actor that injects and undoes faults. A violation is a broken invariant, reported
// with its code, such as L2. A client's belief is its own view of whether it holds a lease (see
// lease.Belief).
//
// One run in three (two in three with the -ruled flag) is a "ruled" world, which also exercises the
// license rules. The policy changes while seats are in use, and backups are restored. Clients wait in
// the queue with priorities and deadlines, make bookings, borrow seats, make partial checkouts, use
// license tokens and suites, and send batched heartbeats. In these runs too, no lease may end early or
// late, and the usage records must add up.
//
// Every run checks safety, and every second run also checks liveness: once the faults are undone and
// all holders are gone, waiting clients must get every seat within a fixed time. A crash-point sweep
// (RunPoint) injects a power failure into each disk write of a scripted run. Deliberate faults
// (Config.Sabotage) and the mutants in tools/mutants verify that these checks can fail.
//
// The nodes also compare their state hashes over the faulty network. If a node exits because of that
// comparison, the run has a violation.
//
// The checks share no logic with the code under test. The monitor builds its own model from the commands and
// responses that it sees, and reads from the Book only what an operator could query.
//
// "Real time" in a simulation is the virtual time of the synctest bubble. Node and client clocks drift
// from it by less than the allowed margin. Wall clocks may jump arbitrarily.
package sim
