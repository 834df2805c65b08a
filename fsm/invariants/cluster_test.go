package invariants

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/fsm/fsmtest"
	"github.com/seatkeeper/seatkeeper/fsm/internal/generator"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// clusterID is the ID with which every cluster starts.
const clusterID = "c"

// reloadInterval is the number of log entries after which the method "do" restores the replica from a snapshot.
const reloadInterval = 50

func timeAt(d lease.Date) lease.Time { return lease.Time(d-generator.Launch) * 1e6 }

// checks is a bit set that selects what a test cluster verifies after each command. The comparison of its state machine with a
// replica (replica_test.go) always runs.
type checks uint

const (
	// accountChecks compare the responses and events with the tests' own record of the leases (account_test.go).
	accountChecks checks = 1 << iota
	// listingChecks compare the leases, pools and queue that the state machine lists before and after a command
	// (listing_test.go).
	listingChecks
	// consistencyChecks run Ledger.Check after each command, and not only at the end of a test run. They also compare the replica
	// with the original state machine after ReloadReplica has restored the replica from a snapshot.
	consistencyChecks
	// interferenceChecks verify that queries, snapshots and batching change no result (interference_test.go).
	interferenceChecks
)

// A cluster applies the commands of a random test to a state machine and to its replica, and checks the results.
type cluster struct {
	*account
	checks       checks
	fsm          *fsm.FSM
	replica      *replica
	listings     *listingChecker // nil unless listingChecks is selected
	interference *interference   // nil unless interferenceChecks is selected
	clock        generator.Clock
	index, term  uint64
	history      history
	// observe, if set, is called after each command, including the commands that expire leases. It must not call the state
	// machine.
	observe func(result)

	// These fields describe the log entry that is being applied.
	commands []lease.Command
	results  []result
	id       string // the cluster ID before the current log entry was applied
}

// A result is one command with its response and events.
type result struct {
	at  lease.Time
	cmd lease.Command
	lease.Reply
	events []lease.Event
	// foreign is true if the command restored a backup that was taken under a cluster ID other than the current one.
	foreign bool
}

func (s result) ok() bool { return s.Refusal == nil }

func (s result) reason() lease.Reason {
	if s.ok() {
		return "ok"
	}
	return s.Refusal.Reason
}

// restored reports whether the command replaced the state with a backup.
func (s result) restored() bool {
	_, restores := s.cmd.(fsm.Restore)
	return restores && s.ok()
}

// has reports whether the command caused an event of the given kind for the session.
func (s result) has(kind lease.EventKind, session lease.SessionID) bool {
	return slices.ContainsFunc(s.events, func(e lease.Event) bool { return e.Kind == kind && e.Session == session })
}

func (r *run) newCluster() *cluster { return r.newClusterWith(accountChecks) }

func (r *run) newClusterWith(checks checks) *cluster { return r.newClusterAt(r.version, checks) }

func (r *run) newClusterAt(version uint32, checks checks) *cluster {
	c := &cluster{account: newAccount(r), checks: checks, replica: newReplica(), clock: generator.Clock{Now: lease.Time(time.Second)}}
	c.fsm = fsm.New(fsm.Options{Step: c.afterCommand})
	if checks&listingChecks != 0 {
		c.listings = newListingChecker(r)
	}
	if checks&interferenceChecks != 0 {
		c.interference = newInterference()
	}
	r.clusters = append(r.clusters, c)
	c.Elect()
	c.must(fsm.RaiseVersion{Version: version})
	c.must(lease.RotateBorrowKey{Kid: "k", Public: [32]byte{1}, Seed: [32]byte{2}})
	c.history = history{{note: fmt.Sprint("the cluster starts with log version ", version)}}
	return c
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func (c *cluster) State() *fsm.FSM { return c.fsm }

func (c *cluster) Clock() *generator.Clock { return &c.clock }

func (c *cluster) Elect() {
	c.history.note("a leader is elected")
	data, err := fsm.EncodeLead(fsm.Lead{Node: "n", ClusterID: clusterID}, c.clock.Date())
	check(err)
	c.term++
	c.apply(data, nil)
}

func (c *cluster) Propose(cmds ...lease.Command) []lease.Reply {
	data, err := fsmtest.Batch(c.fsm.Status().Epoch.Index, c.clock.Now, c.clock.Date(), cmds)
	check(err)
	if c.listings != nil {
		c.fsm.Read(func(ledger *lease.Ledger) { c.listings.beforeEntry(ledger, c.clock.Now, cmds) })
	}
	return c.apply(data, cmds).Replies
}

func (c *cluster) apply(data []byte, cmds []lease.Command) fsm.Outcome {
	c.index++
	c.now = c.clock.Now
	c.commands = cmds
	c.results = nil
	c.id = c.fsm.Status().ClusterID
	entry := &raft.Log{Index: c.index, Term: c.term, Data: data}
	outcome := c.fsm.Apply(entry).(fsm.Outcome)
	require(!outcome.Stale, "log entry %d was ignored as stale", c.index)
	c.replica.follow(entry, outcome, c.results)
	if c.interference != nil {
		c.interference.afterEntry(c, entry)
	}
	return outcome
}

// afterCommand checks the result of one command. The state machine calls it in the middle of a log entry, so that the checks see
// the state after each single command.
func (c *cluster) afterCommand(_ *raft.Log, _ *logv1.Command, reply lease.Reply, ledger *lease.Ledger, events []lease.Event) {
	s := result{at: c.now, cmd: c.commands[len(c.results)], Reply: reply, events: slices.Clone(events)}
	if s.restored() {
		s.foreign = c.run.backups[s.cmd.(fsm.Restore).Sum].clusterID != c.id
	}
	c.history.add(s, len(c.results) > 0, c.clock.Error)
	c.results = append(c.results, s)
	if c.checks&consistencyChecks != 0 {
		checkConsistency(ledger)
	}
	if c.checks&accountChecks != 0 {
		switch s.cmd.(type) {
		case fsm.RestorePart, fsm.Restore:
			c.recordRestore(s, ledger)
		default:
			c.record(s, ledger)
		}
	}
	if c.listings != nil {
		c.listings.afterCommand(s, ledger)
	}
	if c.observe != nil {
		c.observe(s)
	}
}

func checkConsistency(ledger *lease.Ledger) {
	err := ledger.Check()
	require(err == nil, "the state is inconsistent: %v", err)
}

// commit applies one command.
func (c *cluster) commit(cmd lease.Command) result {
	c.Propose(cmd)
	return c.results[0]
}

// do applies one command. At regular intervals, it first reloads the replica from a snapshot.
func (c *cluster) do(cmd lease.Command) result {
	if c.index%reloadInterval == 0 {
		c.reload()
	}
	return c.commit(cmd)
}

func (c *cluster) must(cmd lease.Command) result {
	s := c.do(cmd)
	require(s.ok(), "%T was refused: %v", cmd, s.Refusal)
	return s
}

// advance lets time pass and proposes the expiries that are due, as a leader does.
func (c *cluster) advance(d time.Duration) {
	c.clock.Wait(d)
	c.ExpireAll()
}

// ExpireAll expires every lease, queue entry and other record whose deadline has passed. It sorts them by kind and age, so that
// the order does not depend on where the state machine stores its records.
func (c *cluster) ExpireAll() {
	c.commit(lease.Tick{})
	rank := func(cmd lease.Command) uint64 {
		switch cmd := cmd.(type) {
		case lease.Dequeue:
			return cmd.Ticket
		case lease.ExpireBooking:
			return 1<<32 + cmd.Number
		case lease.Expire:
			if h := c.find(cmd.ID); h != nil {
				return 2<<32 + uint64(h.number)
			}
		}
		return 3 << 32
	}
	for round := 0; ; round++ {
		due := c.fsm.Due(10_000)
		if len(due) == 0 {
			break
		}
		require(round < 100, "commands stay due although they were applied: %+v", due)
		slices.SortStableFunc(due, func(a, b lease.Command) int { return cmp.Compare(rank(a), rank(b)) })
		for _, cmd := range due {
			c.commit(cmd)
		}
	}
	if c.listings != nil {
		// Finish the pending retries of queued requests, because checkNoServableWaiter skips its check while any are pending.
		c.finishQueueWork()
		c.listings.last.checkNothingOverdue()
	}
}

// finishQueueWork applies Tick commands until the state machine has no queued requests left to retry, and returns the events that
// the ticks caused.
func (c *cluster) finishQueueWork() (events []lease.Event) {
	for round := 0; ; round++ {
		deferred := false
		c.fsm.Read(func(ledger *lease.Ledger) { deferred = hasDeferredQueueWork(ledger) })
		if !deferred {
			return events
		}
		require(round < 100, "deferred queue work does not finish")
		events = append(events, c.commit(lease.Tick{}).events...)
	}
}

func (c *cluster) reload() {
	c.history.note("the replica is restored from a snapshot")
	c.replica.reload(c.fsm)
}

func (c *cluster) ReloadReplica() {
	c.reload()
	if c.checks&consistencyChecks != 0 {
		c.replica.compareViews(c.fsm)
	}
}

func (c *cluster) Recover() { c.recoverWithFence(time.Second) }

// recoverWithFence simulates disaster recovery after the loss of quorum. fence is how long checkouts are refused afterward, and 0
// selects the default.
func (c *cluster) recoverWithFence(fence time.Duration) {
	c.history.note("the cluster is recovered after the loss of quorum")
	c.index++
	recovery := fsm.Recovery{Index: c.index, Term: c.term, Lineage: "l", Fence: fence}
	c.fsm.Recover(recovery)
	c.replica.fsm.Recover(recovery)
	if c.interference != nil {
		c.interference.unbatched.Recover(recovery)
	}
	if c.listings != nil {
		c.fsm.Read(c.listings.afterRecovery)
	}
	c.Elect()
}

// A backup records the cluster ID, licenses and policy rules at the time when a backup file was taken.
type backup struct {
	clusterID string
	configuration
}

func (c *cluster) Backup() generator.Backup {
	b, err := generator.TakeBackup(c.fsm)
	require(err == nil, "a backup does not load: %v", err)
	c.history.note(fmt.Sprintf("the backup 0x%x... is taken", b.Sum[:4]))
	c.run.backups[b.Sum] = backup{c.fsm.Status().ClusterID, c.configuration.clone()}
	return b
}

// restore replaces the cluster's state with a backup, and sets the cluster ID to id.
func (c *cluster) restore(b generator.Backup, id string) {
	for _, cmd := range b.Commands(id) {
		s := c.commit(cmd)
		require(s.ok(), "the restore was refused: %v", s.Refusal)
	}
}

// finish checks, at the end of a test run, that the state is consistent and equals the replica's.
func (c *cluster) finish() {
	c.fsm.Read(checkConsistency)
	c.replica.compareSnapshots(c.fsm)
}

func (c *cluster) pools() (pools []lease.PoolStatus) {
	c.fsm.Read(func(ledger *lease.Ledger) { pools = ledger.Pools("") })
	return pools
}

func (c *cluster) alarmRaised(kind string) (raised bool) {
	c.fsm.Read(func(ledger *lease.Ledger) {
		raised = slices.ContainsFunc(ledger.Raised(""), func(a lease.Alarm) bool { return a.Kind == kind })
	})
	return raised
}
