package invariants

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// launch is the calendar date at cluster time 0.
var launch = lease.DateOf(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC))

func dateAt(t lease.Time) lease.Date { return launch + lease.Date(t/1e6) }

func timeAt(d lease.Date) lease.Time { return lease.Time(d-launch) * 1e6 }

// A cluster drives one state machine. It records every command in its account, which checks
// the invariants that hold in all programs.
type cluster struct {
	*account
	fsm         *fsm.FSM
	index, term uint64
	events      []lease.Event // of the last entry
	steps       []step
	// observe, if set, is called after each command, including the expiries that advance proposes.
	observe func(step)
}

// A step is one command and its result.
type step struct {
	at  lease.Time
	cmd any
	lease.Reply
	events []lease.Event
}

func (s step) ok() bool { return s.Refusal == nil }

func (s step) reason() lease.Reason {
	if s.ok() {
		return "ok"
	}
	return s.Refusal.Reason
}

func (r *run) newCluster() *cluster {
	c := &cluster{account: newAccount(r)}
	r.clusters = append(r.clusters, c)
	c.fsm = c.newFSM()
	c.elect()
	c.must(fsm.RaiseVersion{Version: r.version})
	c.must(lease.RotateBorrowKey{Kid: "k", Public: [32]byte{1}, Seed: [32]byte{2}})
	return c
}

func (c *cluster) newFSM() *fsm.FSM {
	return fsm.New(fsm.Options{Observe: func(_ *raft.Log, _ *logv1.Entry, _ fsm.Outcome, _ *lease.Ledger, events []lease.Event) {
		c.events = slices.Clone(events)
	}})
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func (c *cluster) elect() {
	data, err := fsm.EncodeLead(fsm.Lead{Node: "n", ClusterID: "c"}, 0)
	check(err)
	c.index++
	c.term++
	c.fsm.Apply(&raft.Log{Index: c.index, Term: c.term, Data: data})
}

// commit applies a command without recording it in the account.
func (c *cluster) commit(cmd lease.Command) step {
	data, err := fsm.EncodeBatch(c.fsm.Status().Epoch.Index, c.now, dateAt(c.now), []lease.Command{cmd})
	check(err)
	c.index++
	outcome := c.fsm.Apply(&raft.Log{Index: c.index, Term: c.term, Data: data}).(fsm.Outcome)
	return step{c.now, cmd, outcome.Replies[0], c.events}
}

func (c *cluster) do(cmd lease.Command) step {
	s := c.commit(cmd)
	c.steps = append(c.steps, s)
	c.record(s)
	if c.observe != nil {
		c.observe(s)
	}
	return s
}

func (c *cluster) must(cmd lease.Command) step {
	s := c.do(cmd)
	require(s.ok(), "%T was refused: %v", cmd, s.Refusal)
	return s
}

// advance lets time pass and proposes the expiries that are due, as a leader does. It sorts them
// by age, so that their order does not depend on the slots that the implementation chose.
func (c *cluster) advance(d time.Duration) {
	c.now = c.now.Add(d)
	c.do(lease.Tick{})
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
			return
		}
		require(round < 100, "commands stay due although they were applied: %+v", due)
		slices.SortStableFunc(due, func(a, b lease.Command) int { return cmp.Compare(rank(a), rank(b)) })
		for _, cmd := range due {
			c.do(cmd)
		}
	}
}

// restart replaces the state machine with one that is loaded from a snapshot.
func (c *cluster) restart() {
	var snapshot bytes.Buffer
	_, err := c.fsm.WriteTo(&snapshot)
	check(err)
	c.fsm = c.newFSM()
	c.steps = append(c.steps, step{at: c.now, cmd: "restart"})
	err = c.fsm.Restore(io.NopCloser(&snapshot))
	require(err == nil, "a snapshot does not load: %v", err)
}

func (c *cluster) checkState() {
	var err error
	c.fsm.Read(func(b *lease.Ledger) { err = b.Check() })
	require(err == nil, "the state is inconsistent: %v", err)
}

// A backup is a backup file and the configuration that it contains.
type backup struct {
	file []byte
	sum  [32]byte
	configuration
}

func (c *cluster) backup() *backup {
	var file bytes.Buffer
	_, err := c.fsm.Backup("n", "test", time.Unix(0, 0)).WriteTo(&file)
	check(err)
	c.steps = append(c.steps, step{at: c.now, cmd: "backup"})
	read, err := fsm.ReadBackup(bytes.NewReader(file.Bytes()))
	require(err == nil, "a backup does not load: %v", err)
	return &backup{file.Bytes(), read.Sum, c.configuration.clone()}
}

// load makes a backup the state and gives the cluster a name. A backup that was taken under
// another name counts as one of another cluster.
func (c *cluster) load(b *backup, name string) {
	for at := 0; at < len(b.file); at += fsm.MaxPart {
		c.commit(fsm.RestorePart{Sum: b.sum, Offset: uint64(at), Data: b.file[at:min(len(b.file), at+fsm.MaxPart)]})
	}
	s := c.commit(fsm.Restore{Sum: b.sum, Size: uint64(len(b.file)), ClusterID: name})
	s.cmd = "restore"
	c.steps = append(c.steps, s)
	require(s.ok(), "the restore was refused: %v", s.Refusal)
	c.configuration = b.configuration.clone()
}

// restore loads a backup of the same cluster and checks what remains.
func (c *cluster) restore(b *backup) {
	before := c.bookings()
	c.load(b, "c")
	after := c.bookings()
	require(slices.Equal(before, after), "a restore changed the bookings from %v to %v", before, after)
	c.run.note("restore with bookings", len(before) > 0)
	var listed []lease.Lease
	c.fsm.Read(func(b *lease.Ledger) { listed, _ = b.Leases(lease.Filter{}, 0, 10_000) })
	c.restored(listed)
}

// bookings lists the bookings that have not expired, as an operator sees them.
func (c *cluster) bookings() (list []string) {
	c.fsm.Read(func(b *lease.Ledger) {
		for _, x := range b.ListBookings("", 10_000) {
			text := fmt.Sprint(x.Tenant, "/", x.ID, x.Only, x.Job, x.Remaining)
			for _, line := range x.Lines {
				text += fmt.Sprint(" ", line.Feature, "*", line.Count)
			}
			if x.Remaining > 0 {
				list = append(list, text)
			}
		}
	})
	slices.Sort(list)
	return list
}

func (c *cluster) alarmRaised(kind string) (raised bool) {
	c.fsm.Read(func(b *lease.Ledger) {
		raised = slices.ContainsFunc(b.Raised(""), func(a lease.Alarm) bool { return a.Kind == kind })
	})
	return raised
}

// A client is one session.
type client struct {
	number int
	tenant string
	who    lease.Principal
}

// session returns the reference for an unnumbered request.
func (c client) session() lease.SessionRef {
	ref := lease.SessionRef{Digest: lease.SecretDigest{1}, Incarnation: 1}
	binary.BigEndian.PutUint64(ref.ID[8:], uint64(c.number)+1)
	return ref
}

func clientNumber(id lease.SessionID) int { return int(binary.BigEndian.Uint64(id[8:])) - 1 }

func (c client) checkout(items ...lease.Item) lease.Checkout {
	return lease.Checkout{Tenant: c.tenant, Session: c.session(), Principal: c.who, Items: items}
}

func (c client) borrow(item lease.Item, term time.Duration) lease.Borrow {
	return lease.Borrow{Tenant: c.tenant, Session: c.session(), Principal: c.who, Item: item, For: term}
}

func (c client) checkIn() lease.CheckIn { return lease.CheckIn{Session: c.session()} }

func (c client) renew() lease.Renew { return lease.Renew{Session: c.session()} }

// job is the id of the booking that belongs to the client.
func (c client) job() string { return fmt.Sprint("job-", c.number) }

func (c client) book(items ...lease.Item) lease.MakeBooking {
	return lease.MakeBooking{Tenant: c.tenant, ID: c.job(), Items: items, For: 48 * time.Hour, Only: c.who}
}

func (c client) cancel() lease.CancelBooking {
	return lease.CancelBooking{Tenant: c.tenant, ID: c.job()}
}

// history formats all steps for a failure message.
func (c *cluster) history() string {
	var out strings.Builder
	for _, s := range c.steps {
		fmt.Fprintf(&out, "%v %s", time.Duration(s.at), describe(s.cmd))
		if !s.ok() {
			fmt.Fprintf(&out, " => %s: %s", s.Refusal.Reason, s.Refusal.Message)
		}
		for _, e := range s.events {
			if e.Kind != lease.Denied {
				fmt.Fprintf(&out, "\n      %v %v: client %d, %d %s/%s:%s, charge %d", e.Kind, e.Lease.ID, clientNumber(e.Session), e.Count, e.Vendor, e.Feature, e.Version, e.Charge)
			}
		}
		out.WriteByte('\n')
	}
	return out.String()
}

func describe(cmd any) string {
	switch c := cmd.(type) {
	case string:
		return c
	case lease.Checkout:
		return fmt.Sprintf("Checkout client %d seq %d %v %v wait=%v booking=%q partial=%v", clientNumber(c.Session.ID), c.Session.Seq, c.Principal, c.Items, c.Wait, c.Booking, c.Partial)
	case lease.Borrow:
		return fmt.Sprintf("Borrow client %d %v %v for %v", clientNumber(c.Session.ID), c.Principal, c.Item, c.For)
	case lease.CheckIn:
		return fmt.Sprintf("CheckIn client %d %v close=%v", clientNumber(c.Session.ID), c.Refs, c.Close)
	case lease.Renew:
		return fmt.Sprintf("Renew client %d idle=%v", clientNumber(c.Session.ID), c.Idle)
	case lease.Leave:
		return fmt.Sprintf("Leave client %d", clientNumber(c.Session.ID))
	case lease.InstallLicense:
		text := fmt.Sprintf("InstallLicense %s/%s/%s", c.Licence.Tenant, c.Licence.Vendor, c.Licence.ID)
		for _, e := range c.Licence.Entitlements {
			text += fmt.Sprintf("\n      %s:%s %d+%d from %d to %d+%dd %v share %v %v %v", e.Feature, e.Version, e.Count, e.Overdraft, max(0, e.Start-launch), max(0, e.Expiry-launch), e.GraceDays, e.Profile, e.Share, e.Terms, e.Package)
		}
		return text
	case lease.ApplyPolicy:
		text := fmt.Sprintf("ApplyPolicy %s %v", c.Policy.Tenant, c.Policy.Groups)
		for _, rule := range c.Policy.Rules {
			text += "\n      " + rule.Explain()
		}
		return text
	}
	return strings.TrimPrefix(fmt.Sprintf("%T %+v", cmd, cmd), "lease.")
}
