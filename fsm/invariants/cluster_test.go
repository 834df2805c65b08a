package invariants

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/fsm/internal/generator"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// clusterID is the ID with which every cluster starts.
const clusterID = "c"

// reloadInterval is the number of log entries after which the method "do" restores the replica from a snapshot.
const reloadInterval = 50

func timeAt(d lease.Date) lease.Time { return lease.Time(d-generator.Launch) * 1e6 }

// checks selects what a cluster verifies after each command. It always compares its replica (replica_test.go).
type checks uint

const (
	// accountChecks compare the responses and events with the tests' own record of the leases (account_test.go).
	accountChecks checks = 1 << iota
	// listingChecks compare the ledger's listings before and after the command (listing_test.go).
	listingChecks
	// consistencyChecks run the ledger's own check, which every cluster runs at the end of its program. They also
	// make ReloadReplica compare everything that the replica derives from the snapshot.
	consistencyChecks
	// interferenceChecks verify that queries, snapshots and batching change no result (interference_test.go).
	interferenceChecks
)

// A cluster runs the commands of a program on a state machine and on its replica, and checks the results.
type cluster struct {
	*account
	checks       checks
	fsm          *fsm.FSM
	replica      *replica
	listings     *listingChecker // nil without listingChecks
	interference *interference   // nil without interferenceChecks
	clock        generator.Clock
	index, term  uint64
	history      history
	// observe, if set, is called after each command, including the expiries. It must not call the state machine.
	observe func(result)

	// These fields describe the entry that is being applied.
	commands []lease.Command
	results  []result
	id       string // the cluster ID before the entry
}

// A result is one command with its response and events.
type result struct {
	at  lease.Time
	cmd lease.Command
	lease.Reply
	events []lease.Event
	// foreign is true if the command restored the backup of another cluster.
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
	data, err := fsm.EncodeBatch(c.fsm.Status().Epoch.Index, c.clock.Now, c.clock.Date(), cmds)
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

// afterCommand runs while the state machine applies an entry, so that it sees the effect of each single command.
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

// do applies one command, and sometimes restores the replica first.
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

// ExpireAll sorts the expiries by age, so that their order does not depend on the slots that the ledger chose.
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
		c.finishQueueWork() // the listings are checked for servable waiters only when no work is deferred
		c.listings.last.checkNothingOverdue()
	}
}

// finishQueueWork proposes ticks until the ledger has no deferred queue work, and returns their events.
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

// recoverWithFence continues as after the loss of quorum. A fence of 0 selects the default.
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

// A backup is what the tests know about a backup file.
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

// restore replaces the state with a backup and gives the cluster an ID. A backup counts as another cluster's if it was
// taken under an ID other than the current one.
func (c *cluster) restore(b generator.Backup, id string) {
	for _, cmd := range b.Commands(id) {
		s := c.commit(cmd)
		require(s.ok(), "the restore was refused: %v", s.Refusal)
	}
}

// finish checks the state at the end of a program.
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
