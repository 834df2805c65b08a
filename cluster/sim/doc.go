// Package sim runs a whole cluster, the real nodes with raft included, in one process
// on virtual time (testing/synctest): partitions, crashes, stalls, leader flapping,
// drifting clocks and clock steps, clients that sleep, crash, resume, duplicate, delay
// and abandon their requests. After every applied entry it checks the invariants; a
// seed reproduces a run, as far as the scheduler's own choices allow.
//
// Of three worlds one is ruled, with -ruled two: a policy changes while seats are out, clients wait
// in the queue with priorities and deadlines, book, borrow (and sleep, return early, are revoked),
// take what they can get, pay with tokens and seats of a suite and send the heartbeat of many;
// backups are restored. There too nothing may end early or late, and usage records must add up.
//
// A run asks for safety, and every second one for liveness too: once the faults are undone
// and all holders have vanished, whoever waits gets every seat within a stated bound. A
// crash-point sweep (RunPoint) lets power fail in each single write of a scripted run. Both
// are tested in turn, by sabotage and by the mutants in tools/mutants.
//
// The nodes compare their ledgers over the faulty network too; one that ends because of it is
// a violation.
//
// Its words: a world is one run; an actor is anything with its own stream of random numbers; a fault
// is something the nemesis does and undoes; a violation is an invariant found broken, with its
// letter.
//
// Its one rule: what judges shares nothing with what is judged. The monitor keeps its
// own account from the commands and answers it sees, and asks the Book only for what an
// operator could ask too.
//
// Its clock assumption: real time is the bubble's time. Node and client clocks drift
// from it by less than the margin; walls may be stepped at will.
package sim
