package run

import (
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/workload"
)

// Mutant is a deliberate bug, with the checker that must detect it.
type Mutant struct {
	Name string
	// Server names a mutant in the table of tools/mutants, and Client a bug in the
	// workload's own clients. Exactly one of them is set.
	Server, Client string
	// Checker must fail with the bug, and must pass in the same scenario without it.
	Checker string
	Scene   *Scene
	What    string
}

// Scene is a short scenario that exposes a bug. It defines the workers and the faults.
type Scene struct {
	Name string
	Crew workload.Crew
	// Ruled selects the rules workload and its pools.
	Ruled bool
	// Rate is the number of operations per second for each worker.
	Rate float64
	// Warm and After are how long the workload runs before and after the faults.
	Warm, After time.Duration
	// Term, if set, is how long a lease lasts without a heartbeat. One third of it is the grace period.
	Term time.Duration
	// Plenty makes the pools so large that no checkout is refused for lack of seats.
	Plenty bool
	// Faults names the faults to inject in sequence. Last, if set, is the duration of each.
	Faults []string
	Last   time.Duration
	// SnapshotEntries, if set, is the number of log entries after which a server takes a snapshot.
	SnapshotEntries int
}

// The scenarios. Workers use a higher rate than in a full run, so a few seconds are enough.
var (
	// quiet injects no faults. It is for bugs that show up in normal operation.
	quiet = &Scene{Name: "quiet", Crew: workload.Crew{GRPC: 4, HTTP: 4, Reconnect: 2, Fenced: 2, Readers: 2}, Rate: 8, Warm: 8 * time.Second, Term: 3 * time.Second}
	// staleReads cuts the leader off from its peers, but not from its clients.
	staleReads = &Scene{Name: "stale-reads", Crew: workload.Crew{GRPC: 4, HTTP: 4, Readers: 12}, Rate: 12, Warm: 2 * time.Second, Term: 3 * time.Second, After: time.Second,
		Faults: []string{"partition-leader", "partition-leader", "partition-leader", "partition-leader"}, Last: 3 * time.Second}
	// In lateBeats, most clients let their leases expire.
	lateBeats = &Scene{Name: "late-beats", Crew: workload.Crew{GRPC: 3, Late: 8}, Rate: 4, Warm: 12 * time.Second, Term: 3 * time.Second}
	// restarted restarts all nodes from snapshots while clients retry their requests.
	restarted = &Scene{Name: "restarted", Crew: workload.Crew{GRPC: 6, HTTP: 3, Reconnect: 3, Readers: 2}, Rate: 10, Warm: 3 * time.Second, Term: 3 * time.Second, After: 5 * time.Second,
		Faults: []string{"answers-lost-restart"}, SnapshotEntries: 8}
	// asksAgain delivers requests but drops their responses. It uses long TTLs and large pools, so that a
	// retry could get a second seat while the first attempt still holds one.
	asksAgain = &Scene{Name: "asks-again", Crew: workload.Crew{GRPC: 6, HTTP: 3, Reconnect: 3}, Rate: 8, Warm: 2 * time.Second, Term: 12 * time.Second, Plenty: true,
		After: 4 * time.Second, Faults: []string{"answers-lost", "answers-lost"}}
	// clockAhead sets the leader's wall clock forward by an hour.
	clockAhead = &Scene{Name: "clock-ahead", Crew: workload.Crew{GRPC: 4, HTTP: 2, Readers: 2}, Rate: 8, Warm: 8 * time.Second, Term: 3 * time.Second, After: 2 * time.Second,
		Faults: []string{"clock-ahead"}}
	// newLeaders transfers leadership to a recently started process and back.
	newLeaders = &Scene{Name: "new-leaders", Crew: workload.Crew{GRPC: 4, HTTP: 2, Readers: 2}, Rate: 8, Warm: 8 * time.Second, Term: 3 * time.Second, After: 2 * time.Second,
		Faults: []string{"leader-of-another-age"}}
	// stalledDisk blocks the leader's commits for longer than one step of cluster time, but not long enough
	// for it to step down.
	stalledDisk = &Scene{Name: "stalled-disk", Crew: workload.Crew{GRPC: 4, HTTP: 2, Readers: 2}, Rate: 8, Warm: 8 * time.Second, Term: 3 * time.Second, After: 3 * time.Second,
		Faults: []string{"hung-disk", "hung-disk"}, Last: 3700 * time.Millisecond}
	// powerCut fails the power of all nodes at once.
	powerCut = &Scene{Name: "power-cut", Crew: workload.Crew{GRPC: 4, HTTP: 4, Readers: 2}, Rate: 8, Warm: 3 * time.Second, Term: 3 * time.Second, After: 2 * time.Second,
		Faults: []string{"power-all"}}
	// lateAnswers delays the last responses that clients receive before they are cut off.
	lateAnswers = &Scene{Name: "late-answers", Crew: workload.Crew{GRPC: 12, HTTP: 3}, Rate: 8, Warm: 2 * time.Second, Term: 3 * time.Second, After: time.Second,
		Faults: []string{"late-answers-cut", "late-answers-cut", "late-answers-cut", "late-answers-cut"}}
	// rules uses the wait queue, bookings, borrowing and policies without any faults.
	rules = &Scene{Name: "rules", Crew: ruledCrew, Ruled: true, Rate: 8, Warm: 25 * time.Second}
	// writesLate makes the leader replicate entries before its own disk has them.
	writesLate = &Scene{Name: "writes-late", Crew: workload.Crew{GRPC: 4, HTTP: 4, Readers: 2}, Rate: 8, Warm: 2 * time.Second, Term: 3 * time.Second, After: 2 * time.Second,
		Faults: []string{"leader-writes-late"}}
	// newDisk makes a lagging node request the vote of a node whose disk was wiped.
	newDisk = &Scene{Name: "new-disk", Crew: workload.Crew{GRPC: 4, HTTP: 4, Readers: 2}, Rate: 8, Warm: 2 * time.Second, Term: 3 * time.Second, After: 2 * time.Second,
		Faults: []string{"empty-disk-votes"}}
)

// Mutants returns the bugs that the harness must detect.
func Mutants() []Mutant {
	return []Mutant{
		{Name: "capacity", Server: "capacity", Checker: "C3", Scene: quiet, What: "one seat more is granted than there are"},
		{Name: "stale-read", Server: "verify-read", Checker: "C12", Scene: staleReads, What: "reads are answered without a leader check: the newest epoch that a node knows being its own is enough"},
		{Name: "expire-unchecked", Server: "expire-unchecked", Checker: "C10", Scene: lateBeats,
			What: "leases are reclaimed unjudged: no look at term, revision or time, and a leader that is early"},
		{Name: "clock-in-apply", Server: "stamp", Checker: "C7", Scene: quiet, What: "Apply reads the clock of its own machine"},
		{Name: "map-order", Server: "order", Checker: "C7", Scene: quiet, What: "Apply goes through leases in a map's order"},
		{Name: "dedupe-not-saved", Server: "dedupe-saved", Checker: "C1", Scene: restarted, What: "snapshots lack what was answered last"},
		{Name: "dedupe-by-connection", Server: "dedupe-by-connection", Checker: "C6", Scene: asksAgain, What: "on another connection a request asked again takes effect again"},
		{Name: "token", Server: "token", Checker: "C4", Scene: quiet, What: "fencing tokens come from a counter that does not last"},
		{Name: "wall-clock", Server: "monotonic", Checker: "C11", Scene: clockAhead, What: "the leader's time is its wall clock"},
		{Name: "time-restarts", Server: "rebase", Checker: "C11", Scene: newLeaders, What: "a new leader counts time from its own start"},
		{Name: "time-caught-up", Server: "lost-time", Checker: "C11", Scene: stalledDisk, What: "time in which nobody could commit is made up for"},
		{Name: "no-sync", Server: "sync", Checker: "C8", Scene: powerCut, What: "the log is acknowledged before it is on the disk"},
		{Name: "forgets-check-in", Server: "release", Checker: "C1", Scene: quiet, What: "a check-in frees nothing"},
		{Name: "deadline-from-answer", Client: workload.BugReceipt, Checker: "C3", Scene: lateAnswers, What: "a client counts its deadline from the answer"},
		{Name: "new-request-id", Client: workload.BugNewRequest, Checker: "C6", Scene: asksAgain, What: "a client asks again as somebody else"},
		{Name: "seat-too-many", Server: "capacity", Checker: "R1", Scene: rules, What: "one seat more is granted than there are, beside what is booked and reserved"},
		{Name: "reserved-given-away", Server: "reserve", Checker: "R1", Scene: rules, What: "seats that are reserved for somebody are given to others"},
		{Name: "overtakes", Server: "overtake", Checker: "R2", Scene: rules, What: "whoever asks is served before those who wait"},
		{Name: "queue-not-served", Server: "serve", Checker: "R2", Scene: rules, What: "seats that come free are not given to those who wait"},
		{Name: "no-quarantine", Server: "quarantine", Checker: "R3", Scene: rules, What: "a borrowed seat is free as soon as it is revoked"},
		{Name: "booked-given-away", Server: "booked", Checker: "R4", Scene: rules, What: "seats that are booked are given to others"},
		{Name: "cap-not-kept", Server: "max", Checker: "R5", Scene: rules, What: "a cap of the policy does not hold"},
		{Name: "excluded-served", Server: "exclude", Checker: "R5", Scene: rules, What: "who is excluded by the policy is served"},
		{Name: "empty-disk-votes", Server: "identity", Checker: "C8", Scene: newDisk, What: "an emptied node passes for the one it was"},
		{Name: "own-write", Server: "own-write", Checker: "C8", Scene: writesLate, What: "a leader answers when a follower has an entry, before its own disk has it"},
	}
}
