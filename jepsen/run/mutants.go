//go:build linux

package run

import (
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/workload"
)

// Mutant is a deliberate bug, with the checker that must detect it.
type Mutant struct {
	Name string
	// Server names a server bug in the table of tools/mutants. Client names a bug in the workload's clients. Exactly
	// one of Server and Client is set.
	Server, Client string
	// Checker names the check that must fail with the bug and pass without the bug.
	Checker string
	Scene   *Scene
	What    string
}

// Scene is a short scenario that exposes a bug. A Scene defines the workers and the faults.
type Scene struct {
	Name string
	Crew workload.Crew
	// Ruled selects the workload and pools that test the wait queue, bookings, borrowing and policies.
	Ruled bool
	// Rate is the number of operations per second for each worker.
	Rate float64
	// Warm and After are how long the workload runs before and after the faults.
	Warm, After time.Duration
	// Term, if set, is how long a lease lasts without a heartbeat. One third of Term is the grace period, and the rest
	// is the TTL.
	Term time.Duration
	// Plenty makes the pools so large that no checkout is refused for lack of seats.
	Plenty bool
	// Faults names the faults to inject in sequence. Last, if set, is the duration of each fault.
	Faults []string
	Last   time.Duration
	// SnapshotEntries, if set, is the number of log entries after which a server takes a snapshot.
	SnapshotEntries int
}

// The scenarios for deliberate bugs. Workers send requests faster than in a full run, so a few seconds per scenario are
// enough.
var (
	// quiet is a scenario without faults, for bugs that show up in normal operation.
	quiet = &Scene{Name: "quiet", Crew: workload.Crew{GRPC: 4, HTTP: 4, Reconnect: 2, Fenced: 2, Readers: 2}, Rate: 8, Warm: 8 * time.Second, Term: 3 * time.Second}
	// staleReads cuts the leader off from its peers, but not from its clients.
	staleReads = &Scene{Name: "stale-reads", Crew: workload.Crew{GRPC: 4, HTTP: 4, Readers: 12}, Rate: 12, Warm: 2 * time.Second, Term: 3 * time.Second, After: time.Second,
		Faults: []string{"partition-leader", "partition-leader", "partition-leader", "partition-leader"}, Last: 3 * time.Second}
	// lateBeats is a scenario in which most clients let their leases expire.
	lateBeats = &Scene{Name: "late-beats", Crew: workload.Crew{GRPC: 3, Late: 8}, Rate: 4, Warm: 12 * time.Second, Term: 3 * time.Second}
	// restarted restarts all nodes from snapshots while clients retry their requests. The sessions must outlive the
	// fault, and the snapshots must include the unanswered requests, because replaying the log would restore their responses.
	restarted = &Scene{Name: "restarted", Crew: workload.Crew{GRPC: 6, HTTP: 3, Reconnect: 3, Readers: 2}, Rate: 10, Warm: 3 * time.Second, Term: 30 * time.Second, Plenty: true,
		After: 5 * time.Second, Faults: []string{"answers-lost-restart"}, SnapshotEntries: 1}
	// asksAgain delivers requests but drops their responses. The scenario uses long TTLs and large pools, so that a
	// retry could get a second seat while the first attempt still holds one.
	asksAgain = &Scene{Name: "asks-again", Crew: workload.Crew{GRPC: 6, HTTP: 3, Reconnect: 3}, Rate: 8, Warm: 2 * time.Second, Term: 12 * time.Second, Plenty: true,
		After: 4 * time.Second, Faults: []string{"answers-lost", "answers-lost"}}
	// clockAhead sets the leader's wall clock forward by an hour.
	clockAhead = &Scene{Name: "clock-ahead", Crew: workload.Crew{GRPC: 4, HTTP: 2, Readers: 2}, Rate: 8, Warm: 8 * time.Second, Term: 3 * time.Second, After: 2 * time.Second,
		Faults: []string{"clock-ahead"}}
	// newLeaders transfers leadership to a recently started process and back.
	newLeaders = &Scene{Name: "new-leaders", Crew: workload.Crew{GRPC: 4, HTTP: 2, Readers: 2}, Rate: 8, Warm: 8 * time.Second, Term: 3 * time.Second, After: 2 * time.Second,
		Faults: []string{"leader-of-another-age"}}
	// stalledDisk blocks the leader's commits for longer than the maximum single advance of cluster time, but not so
	// long that the leader steps down.
	stalledDisk = &Scene{Name: "stalled-disk", Crew: workload.Crew{GRPC: 4, HTTP: 2, Readers: 2}, Rate: 8, Warm: 8 * time.Second, Term: 3 * time.Second, After: 3 * time.Second,
		Faults: []string{"stalled-leader", "stalled-leader"}}
	// closedAPI leaves the leader with a working Raft port and no API.
	closedAPI = &Scene{Name: "closed-api", Crew: workload.Crew{GRPC: 4, HTTP: 2, Newcomers: 1}, Rate: 8, Warm: 3 * time.Second, After: 2 * time.Second,
		Faults: []string{"api-closed"}}
	// slowElection makes the nodes elect a leader on slow disks.
	slowElection = &Scene{Name: "slow-election", Crew: workload.Crew{GRPC: 4, HTTP: 2, Newcomers: 1}, Rate: 8, Warm: 3 * time.Second, After: 2 * time.Second,
		Faults: []string{"slow-disks-kill", "slow-disks-kill", "slow-disks-kill"}} // one election can succeed by luck
	// powerCut simulates a power failure on all nodes at once.
	powerCut = &Scene{Name: "power-cut", Crew: workload.Crew{GRPC: 4, HTTP: 4, Readers: 2}, Rate: 8, Warm: 3 * time.Second, Term: 3 * time.Second, After: 2 * time.Second,
		Faults: []string{"power-all"}}
	// lateAnswers delays the last responses that clients receive before they are cut off.
	lateAnswers = &Scene{Name: "late-answers", Crew: workload.Crew{GRPC: 12, HTTP: 3}, Rate: 8, Warm: 2 * time.Second, Term: 3 * time.Second, After: time.Second,
		Faults: []string{"late-answers-cut", "late-answers-cut", "late-answers-cut", "late-answers-cut"}}
	// rules uses the wait queue, bookings, borrowing and policies without any faults.
	rules = &Scene{Name: "rules", Crew: ruledCrew, Ruled: true, Rate: 8, Warm: 25 * time.Second}
	// writesLate makes the leader replicate entries before it has written them to disk.
	writesLate = &Scene{Name: "writes-late", Crew: workload.Crew{GRPC: 4, HTTP: 4, Readers: 2}, Rate: 8, Warm: 2 * time.Second, Term: 3 * time.Second, After: 2 * time.Second,
		Faults: []string{"leader-writes-late"}}
	// newDisk makes a lagging node request the vote of a node whose disk was wiped.
	newDisk = &Scene{Name: "new-disk", Crew: workload.Crew{GRPC: 4, HTTP: 4, Readers: 2}, Rate: 8, Warm: 2 * time.Second, Term: 3 * time.Second, After: 2 * time.Second,
		Faults: []string{"empty-disk-votes"}}
)

// Mutants returns the bugs that the harness must detect.
func Mutants() []Mutant {
	return []Mutant{
		{Name: "capacity", Server: "capacity", Checker: "C3", Scene: quiet, What: "the server grants one more seat than is licensed"},
		{Name: "stale-read", Server: "verify-read", Checker: "C12", Scene: staleReads, What: "a node serves consistent reads without confirming that it is still the leader"},
		{Name: "expire-unchecked", Server: "expire-unchecked", Checker: "C10", Scene: lateBeats,
			What: "the leader expires leases early, and the expiry is applied without checking term, revision or time"},
		{Name: "clock-in-apply", Server: "stamp", Checker: "C7", Scene: quiet, What: "applying a log entry reads the local clock"},
		{Name: "map-order", Server: "order", Checker: "C7", Scene: quiet, What: "applying a log entry iterates over leases in map order"},
		{Name: "dedupe-not-saved", Server: "dedupe-saved", Checker: "C1", Scene: restarted, What: "snapshots omit each session's last response"},
		{Name: "dedupe-by-connection", Server: "dedupe-by-connection", Checker: "C6", Scene: asksAgain, What: "a request that is retried on another connection takes effect twice"},
		{Name: "token", Server: "token", Checker: "C4", Scene: quiet, What: "fencing tokens come from a counter that is not persisted"},
		{Name: "wall-clock", Server: "monotonic", Checker: "C11", Scene: clockAhead, What: "the leader derives cluster time from its wall clock"},
		{Name: "time-restarts", Server: "rebase", Checker: "C11", Scene: newLeaders, What: "a new leader counts cluster time from the start of its own process"},
		{Name: "time-caught-up", Server: "lost-time", Checker: "C11", Scene: stalledDisk, What: "cluster time catches up after a period in which nothing could be committed"},
		{Name: "no-sync", Server: "sync", Checker: "C8", Scene: powerCut, What: "log entries are acknowledged before they are synced to disk"},
		{Name: "forgets-check-in", Server: "release", Checker: "C1", Scene: quiet, What: "a check-in does not free the seat"},
		{Name: "deadline-from-answer", Client: workload.BugReceipt, Checker: "C3", Scene: lateAnswers, What: "a client computes its deadline from the response instead of the request"},
		{Name: "new-request-id", Client: workload.BugNewRequest, Checker: "C6", Scene: asksAgain, What: "a client retries a request in a new session"},
		{Name: "seat-too-many", Server: "capacity", Checker: "R1", Scene: rules, What: "the server commits one more seat than is licensed, counting bookings and reservations"},
		{Name: "reserved-given-away", Server: "reserve", Checker: "R1", Scene: rules, What: "reserved seats are granted to other users"},
		{Name: "overtakes", Server: "overtake", Checker: "R2", Scene: rules, What: "a new request is served before the waiters"},
		{Name: "queue-not-served", Server: "serve", Checker: "R2", Scene: rules, What: "freed seats are not granted to waiters"},
		{Name: "no-quarantine", Server: "quarantine", Checker: "R3", Scene: rules, What: "a revoked borrow frees its seat immediately"},
		{Name: "booked-given-away", Server: "booked", Checker: "R4", Scene: rules, What: "booked seats are granted to other users"},
		{Name: "cap-not-kept", Server: "max", Checker: "R5", Scene: rules, What: "the policy's caps are not enforced"},
		{Name: "excluded-served", Server: "exclude", Checker: "R5", Scene: rules, What: "a user whom the policy excludes is granted seats"},
		{Name: "replaced-lingers", Server: "replace-linger", Checker: "R7", Scene: rules, What: "the seats of a replaced session linger"},
		{Name: "empty-disk-votes", Server: "identity", Checker: "C8", Scene: newDisk, What: "a node with a wiped disk votes under its old identity"},
		{Name: "degraded-stays", Server: "hand-over", Checker: "C9", Scene: closedAPI, What: "a leader whose API is unreachable keeps its leadership"},
		{Name: "short-elections", Server: "longer-elections", Checker: "C9", Scene: slowElection, What: "elections that fail do not get longer"},
		{Name: "own-write", Server: "own-write", Checker: "C8", Scene: writesLate, What: "the leader acknowledges an entry that a follower has, before its own disk has it"},
	}
}
