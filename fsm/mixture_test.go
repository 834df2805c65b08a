package fsm_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// mixture is a random log in which every rule meets every other: two vendors and tenants,
// tokens, suites, share groups, reservations that overlap, caps, seats that linger, are borrowed,
// booked and waited for, other licences and policies meanwhile, backups restored, a cluster
// recovered. One replica reads all of it; the other is replaced by a snapshot again and again.
type mixture struct {
	rnd         *rand.Rand
	whole, twin *fsm.FSM
	heard       [2][]lease.Event // of the last entry
	judge       judge
	index, term uint64
	seqs        map[int]uint64
	sent        []lease.Command // to come again
	cmds        []lease.Command // of the entry that is applied
	replies     []lease.Reply   // to the last entry
	backup      []byte
	sum         [32]byte
	cluster     string // that the backup is of
	trace       []string

	version  uint32   // of the log
	features []string // that are requested; nil means all
	unjudged bool     // the invariants are not checked, because old rules break them
	diverges bool     // the replicas are not compared, because version 1 has a rule on which they can disagree
	inputs   []string // the log in the format of a recording
}

// mixtureSeeds returns how many mixtures a test runs. Set SEATKEEPER_PROPERTY_SEEDS for more.
func mixtureSeeds(t *testing.T) int {
	seeds := 20
	if testing.Short() { // make test-e2e tries all
		seeds = 2
	}
	if s := os.Getenv("SEATKEEPER_PROPERTY_SEEDS"); s != "" {
		var err error
		if seeds, err = strconv.Atoi(s); err != nil {
			t.Fatalf("SEATKEEPER_PROPERTY_SEEDS: %v", err)
		}
	}
	return seeds
}

// To reproduce one run, use -run TestRulesHoldWhereTheyMeet/SEED.
func TestRulesHoldWhereTheyMeet(t *testing.T) {
	done, ran := map[string]bool{}, 0
	for seed := range mixtureSeeds(t) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := newMixture(uint64(seed))
			if err := m.run(400); err != nil {
				t.Error(err)
			}
			for kind, ok := range m.judge.done {
				done[kind] = done[kind] || ok
			}
			ran++
		})
	}
	for kind, ok := range done {
		if !ok && ran >= 20 {
			t.Errorf("no %s was carried out: the mixtures try less than they seem to", kind)
		}
	}
}

func newMixture(seed uint64) *mixture {
	m := &mixture{rnd: rand.New(rand.NewPCG(seed, 99)), term: 1, seqs: map[int]uint64{}, judge: newJudge(), version: fsm.LatestVersion}
	m.whole = fsm.New(fsm.Options{
		Observe: func(_ *raft.Log, _ *logv1.Entry, _ fsm.Outcome, _ *lease.Ledger, e []lease.Event) { m.heard[0] = e },
		Step: func(_ *raft.Log, _ *logv1.Command, r lease.Reply, b *lease.Ledger, e []lease.Event) {
			cmd := m.cmds[0]
			m.cmds = m.cmds[1:]
			if m.judge.saw(cmd, r, b, e); m.unjudged {
				m.judge.err = nil
			}
		},
	})
	m.twin = fsm.New(m.twinOptions())
	return m
}

func (m *mixture) twinOptions() fsm.Options {
	return fsm.Options{Observe: func(_ *raft.Log, _ *logv1.Entry, _ fsm.Outcome, _ *lease.Ledger, e []lease.Event) { m.heard[1] = e }}
}

func (m *mixture) chance(n int) bool { return m.rnd.IntN(n) == 0 }

func (m *mixture) upTo(n int) time.Duration { return time.Duration(1+m.rnd.IntN(n)) * time.Second }

func among[T any](m *mixture, list ...T) T { return list[m.rnd.IntN(len(list))] }

// run gives the first thing that is wrong, with the last commands before it.
func (m *mixture) run(steps int) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("panic: %v", r)
		}
		if err != nil {
			err = fmt.Errorf("%w\nafter:\n%s", err, strings.Join(m.trace[max(0, len(m.trace)-60):], "\n"))
		}
	}()
	if err := m.start(); err != nil {
		return err
	}
	for range steps {
		if err := m.step(); err != nil {
			return err
		}
	}
	return m.drain()
}

// start elects a leader and installs the licenses.
func (m *mixture) start() error {
	if err := m.lead(); err != nil {
		return err
	}
	first := []lease.Command{fsm.RaiseVersion{Version: m.version}, lease.RotateBorrowKey{Kid: "k", Public: [32]byte{1}, Seed: [32]byte{2}}}
	for _, id := range []string{"acme-1", "acme-2", "beta-1", "lab-1"} {
		first = append(first, m.license(id))
	}
	return m.apply(0, first...)
}

func (m *mixture) step() error {
	passed := time.Duration(m.rnd.IntN(2000)) * time.Millisecond
	if m.chance(2) {
		passed = 0
	}
	if m.chance(25) {
		passed = m.upTo(90)
	}
	if m.chance(150) {
		passed = 25 * time.Hour
	}
	if left := m.whole.Fence(); left > time.Minute {
		passed = left
	}
	due := m.whole.Due(100)
	switch n := m.rnd.IntN(300); {
	case n < 2:
		return m.lead()
	case n < 8:
		return m.takeBackup()
	case n < 11 && m.backup != nil:
		return m.restore()
	case n < 12:
		return m.recover()
	case n < 40 && !m.diverges:
		return m.replaceTwin()
	case n < 200 && len(due) > 0: // else requests find what is due, and reclaim it
		return m.apply(passed, due...)
	}
	cmds := []lease.Command{m.command()}
	for m.chance(3) {
		cmds = append(cmds, m.command())
	}
	return m.apply(passed, m.located(cmds)...)
}

// lead begins another epoch.
func (m *mixture) lead() error {
	data, err := fsm.EncodeLead(fsm.Lead{Node: "n", ClusterID: "c1"}, 0)
	if err != nil {
		return err
	}
	m.index++
	m.term++
	return m.both(&raft.Log{Index: m.index, Term: m.term, Data: data})
}

func (m *mixture) apply(passed time.Duration, cmds ...lease.Command) error {
	st := m.whole.Status()
	stamp := st.Now.Add(passed)
	for i, c := range cmds {
		cmds[i] = forVersion(c, m.version)
	}
	data, err := fsm.EncodeBatch(st.Epoch.Index, stamp, launch+lease.Date(stamp/1e6), cmds)
	if err != nil {
		return err
	}
	m.index++
	m.trace = append(m.trace, fmt.Sprintf("at %v:", time.Duration(stamp)))
	for _, c := range cmds {
		if _, big := c.(fsm.RestorePart); !big {
			m.trace = append(m.trace, fmt.Sprintf("  %T %+v", c, c))
		}
	}
	m.cmds, m.sent = cmds, append(m.sent, cmds...)
	if passed == 0 {
		m.foretell(cmds)
	}
	return m.both(&raft.Log{Index: m.index, Term: m.term, Data: data})
}

// both has an entry applied by both replicas, which must come to the same.
func (m *mixture) both(l *raft.Log) error {
	m.inputs = append(m.inputs, fmt.Sprintf("entry %d %d %x", l.Index, l.Term, l.Data))
	o, twin := m.whole.Apply(l).(fsm.Outcome), m.twin.Apply(l).(fsm.Outcome)
	m.replies = o.Replies
	for _, r := range o.Replies {
		if r.Refusal != nil {
			m.trace = append(m.trace, "    "+r.Refusal.Error())
		}
	}
	switch {
	case m.judge.err != nil:
		return m.judge.err
	case o.Stale:
		return fmt.Errorf("entry %d was stale", l.Index)
	case m.diverges:
	case o.StateHash != twin.StateHash:
		return fmt.Errorf("F1: the replicas answer differently: %+v\nand %+v", o.Replies, twin.Replies)
	case fmt.Sprint(m.heard[0]) != fmt.Sprint(m.heard[1]):
		return fmt.Errorf("F1: the replicas tell different events: %+v\nand %+v", m.heard[0], m.heard[1])
	}
	return nil
}

func written(f *fsm.FSM) ([]byte, error) {
	var buf bytes.Buffer
	_, err := f.WriteTo(&buf)
	return buf.Bytes(), err
}

// replaceTwin compares the replicas, and lets one go on from a snapshot of the other.
func (m *mixture) replaceTwin() error {
	one, err := written(m.whole)
	if err != nil {
		return err
	}
	if two, err := written(m.twin); err != nil || !bytes.Equal(one, two) {
		return fmt.Errorf("F1: the replicas write different snapshots (%v)", err)
	}
	m.twin = fsm.New(m.twinOptions())
	if err := m.twin.Restore(readerOf(one)); err != nil {
		return fmt.Errorf("F1: %w", err)
	}
	if two, err := written(m.twin); err != nil || !bytes.Equal(one, two) {
		return fmt.Errorf("F1: a restored replica writes another snapshot (%v)", err)
	}
	return nil
}

func (m *mixture) takeBackup() error {
	var file bytes.Buffer
	if _, err := m.whole.Backup("n", "test", time.Unix(0, 0)).WriteTo(&file); err != nil {
		return err
	}
	b, err := fsm.ReadBackup(bytes.NewReader(file.Bytes()))
	if err != nil {
		return fmt.Errorf("a backup cannot be read: %w", err)
	}
	m.backup, m.sum, m.cluster = file.Bytes(), b.Sum, b.Header.ClusterID
	m.trace = append(m.trace, "a backup is made")
	return nil
}

// restore goes back to the backup; once in a while under another name, so that the next
// backup is one of another cluster.
func (m *mixture) restore() error {
	var cmds []lease.Command
	for at := 0; at < len(m.backup); at += fsm.MaxPart {
		cmds = append(cmds, fsm.RestorePart{Sum: m.sum, Offset: uint64(at), Data: m.backup[at:min(len(m.backup), at+fsm.MaxPart)]})
	}
	name := m.whole.Status().ClusterID
	m.judge.foreign = name != m.cluster
	if m.chance(15) {
		name += "+"
	}
	return m.apply(time.Second, append(cmds, fsm.Restore{Sum: m.sum, Size: uint64(len(m.backup)), ClusterID: name})...)
}

// recover goes on as a cluster that has lost its majority.
func (m *mixture) recover() error {
	m.index++
	m.trace = append(m.trace, "the cluster is recovered")
	clear(m.judge.waiting) // whoever reads a snapshot goes by what is there
	for _, f := range []*fsm.FSM{m.whole, m.twin} {
		f.Recover(mixtureRecovery(m.index, m.term))
	}
	m.inputs = append(m.inputs, fmt.Sprintf("recover %d %d", m.index, m.term))
	return m.lead()
}

func mixtureRecovery(index, term uint64) fsm.Recovery {
	return fsm.Recovery{Index: index, Term: term, Lineage: "l", Fence: time.Second}
}

// command makes one request of anybody.
func (m *mixture) command() lease.Command {
	if len(m.sent) > 0 && m.chance(12) { // a duplicate, often late
		if c := m.sent[max(0, len(m.sent)-1-m.rnd.IntN(among(m, 1, 5, 60)))]; !strings.HasPrefix(fmt.Sprintf("%T", c), "fsm.") {
			return c
		}
	}
	n := m.rnd.IntN(mixtureSessions)
	var some lease.Lease
	if all := m.judge.is.leases; len(all) > 0 {
		ids := make([]lease.ID, 0, len(all))
		for id := range all {
			ids = append(ids, id)
		}
		slices.Sort(ids)
		some = all[among(m, ids...)].Lease
	}
	if m.features != nil && m.chance(5) {
		return among(m, m.booking, m.booking, m.booking, m.policy)()
	}
	switch x := m.rnd.IntN(100); {
	case x < 36:
		return m.checkout(n)
	case x < 43:
		return lease.Renew{Session: session(n, 0), Idle: among(m, 0, 0, 0, 20*time.Minute)}
	case x < 54: // as an agent does for many
		var c lease.RenewMany
		for i := n % 2; i < mixtureSessions; i += 2 {
			s := session(i, 0)
			c.Sessions = append(c.Sessions, lease.Heartbeat{ID: s.ID, Digest: s.Digest, Incarnation: 1})
		}
		return c
	case x < 64:
		return m.checkIn(n, some)
	case x < 67:
		if list := m.judge.ledger.Queue("", "", 100); m.chance(2) && len(list) > 0 {
			p := list[m.rnd.IntN(len(list))]
			if m.version >= 5 && m.chance(2) {
				return lease.CancelWaiter{Handle: p.Handle, By: "root"}
			}
			for n := range mixtureSessions {
				if s := session(n, 0); s.ID == p.Session {
					return lease.Leave{Session: s, Ticket: p.Ticket}
				}
			}
		}
		return lease.Leave{Session: session(n, 0)}
	case x < 75:
		who, tenant := mixturePerson(n)
		return lease.Borrow{Tenant: tenant, Session: m.numbered(n), Principal: who, Item: m.item(), For: m.upTo(60)}
	case x < 77:
		return lease.RenewBorrow{Ref: some.Ref, For: m.upTo(60)}
	case x < 79:
		if _, told := m.judge.beliefs[some.Ref]; !told { // nobody has its token
			return lease.Tick{}
		}
		return lease.ReturnEarly{Ref: some.Ref}
	case x < 81:
		return lease.RevokeBorrow{ID: some.ID, AtOnce: m.chance(3), By: "root"}
	case x < 84:
		return lease.Kill{Refs: []lease.Ref{some.Ref}, By: "root"}
	case x < 90:
		return m.booking()
	case x < 91:
		tenant := among(m, "default", "lab")
		return lease.CancelBooking{Tenant: tenant, ID: m.job(tenant)}
	case x < 95:
		return m.license(among(m, "acme-1", "acme-2", "beta-1", "lab-1"))
	case x < 96:
		return lease.RemoveLicense{Tenant: "default", ID: among(m, "acme-1", "acme-2", "beta-1")}
	}
	return m.policy()
}

func (m *mixture) numbered(n int) lease.SessionRef {
	if m.chance(3) {
		return session(n, 0)
	}
	if !m.judge.is.sessions[session(n, 0).ID] {
		m.seqs[n] = 0
	}
	m.seqs[n]++
	return session(n, m.seqs[n])
}

func (m *mixture) checkout(n int) lease.Command {
	who, tenant := mixturePerson(n)
	c := lease.Checkout{Tenant: tenant, Session: m.numbered(n), Principal: who, Items: []lease.Item{m.item()}}
	for m.chance(4) {
		c.Items = append(c.Items, m.item())
	}
	switch m.rnd.IntN(10) {
	case 0, 1, 2, 3, 4, 5:
		c.Wait = m.upTo(60)
	case 6:
		c.Partial = true
	case 7:
		c.Tentative = true
	}
	if m.chance(5) {
		c.Booking = m.job(tenant)
	}
	if c.Session.Seq == 0 && m.chance(20) {
		c.Ephemeral = true
	}
	return c
}

// job is the name of a booking, most often one that there is.
func (m *mixture) job(tenant string) string {
	if list := m.judge.is.bookings; m.chance(10) {
		return fmt.Sprint("job-", m.rnd.IntN(4))
	} else if at := slices.IndexFunc(list, func(b lease.Booking) bool { return b.Tenant == tenant }); at >= 0 {
		return list[at].ID
	}
	return ""
}

func (m *mixture) checkIn(n int, some lease.Lease) lease.Command {
	c := lease.CheckIn{Session: m.numbered(n), Close: m.chance(4)}
	if m.chance(2) && some.ID != 0 {
		for n := range mixtureSessions {
			if s := session(n, 0); s.ID == some.Session {
				c = lease.CheckIn{Session: m.numbered(n), Refs: []lease.Ref{some.Ref}}
			}
		}
	}
	return c
}

func (m *mixture) booking() lease.Command {
	c := lease.MakeBooking{Tenant: among(m, "default", "default", "default", "lab"), ID: fmt.Sprint("job-", m.rnd.IntN(4)), For: m.upTo(60), Items: []lease.Item{m.item()}}
	if m.chance(3) {
		c.Items = append(c.Items, m.item())
	}
	if m.chance(2) {
		who, _ := mixturePerson(m.rnd.IntN(mixtureSessions))
		c.Only = among(m, lease.Principal{User: who.User}, lease.Principal{User: who.User, Host: who.Host}, lease.Principal{Host: who.Host})
	}
	if m.chance(2) {
		c.Items = among(m, c.Items, c.Items, c.Items, nil)
		return lease.HoldBooking{MakeBooking: c, Wait: among(m, m.upTo(60), time.Hour, time.Hour, 0)}
	}
	return c
}

// located makes short heartbeats of some, as a leader does.
func (m *mixture) located(cmds []lease.Command) []lease.Command {
	for i, c := range cmds {
		if many, ok := c.(lease.RenewMany); ok && m.chance(2) && m.judge.ledger != nil {
			var few lease.RenewMany
			for _, s := range many.Sessions {
				if _, all := m.judge.ledger.Locate(lease.RenewMany{Sessions: []lease.Heartbeat{s}}); all {
					few.Sessions = append(few.Sessions, s)
				}
			}
			if at, all := m.judge.ledger.Locate(few); all {
				cmds[i] = at
			}
		}
	}
	return cmds
}

// foretell asks what a checkout would come to right before it is carried out. What is due is
// reclaimed only then, so nothing may be.
func (m *mixture) foretell(cmds []lease.Command) {
	c, ok := cmds[0].(lease.Checkout)
	if b := m.judge.ledger; ok && b != nil && len(cmds) == 1 && c.Session.Seq == 0 && !c.Partial && len(m.whole.Due(1)) == 0 && len(b.Freeze().QueueMarks()) == 0 {
		said, may := b.Preview(c)
		m.judge.foretold = &foretold{said, may}
	}
}

// drain lets everybody go home: nothing may be left then, and each licensed seat can be had.
func (m *mixture) drain() error {
	var none []lease.Command
	for _, tenant := range []string{"default", "lab"} {
		none = append(none, lease.ApplyPolicy{Expected: lease.AnyVersion, Policy: lease.Policy{Tenant: tenant}})
	}
	if err := m.apply(time.Second, none...); err != nil {
		return err
	}
	b := m.judge.ledger
	left := func() int {
		sessions, leases := b.Counts()
		return sessions + leases + b.BookingCounts() + b.QueueCounts()
	}
	for n := 0; n < 300 && (left() > 0 || m.whole.Fence() > 0); n++ {
		due := m.whole.Due(100)
		if len(due) == 0 {
			due = []lease.Command{lease.Tick{}}
		}
		if err := m.apply(max(10*time.Minute, m.whole.Fence()), due...); err != nil {
			return err
		}
		b = m.judge.ledger
	}
	if left() > 0 {
		return fmt.Errorf("leak: %d sessions, leases, bookings and places are left", left())
	}
	if err := m.apply(m.whole.Fence(), lease.Tick{}); err != nil { // after it all seats can be had
		return err
	}
	endless := map[string]bool{}
	for _, p := range b.Pools("") {
		if p.InUse != 0 || p.Reserved != 0 || p.HeldBack != 0 {
			return fmt.Errorf("leak: %+v", p)
		}
		endless[p.Tenant+p.Feature] = endless[p.Tenant+p.Feature] || p.Uncounted
	}
	counted := func(p lease.PoolStatus) bool { return p.Draw.Of == "" && !p.Suite && !endless[p.Tenant+p.Feature] }
	n := 1000
	for _, p := range b.Pools("") {
		for k := 0; k < p.Total && counted(p); k++ {
			n++
			if err := m.apply(0, lease.Checkout{Tenant: p.Tenant, Session: session(n, 0), Principal: lease.Principal{User: fmt.Sprint("x", n)}, Items: []lease.Item{{Feature: p.Feature, Version: p.Version, Count: 1}}}); err != nil {
				return err
			}
		}
	}
	for _, p := range b.Pools("") {
		if counted(p) && p.InUse < p.Total {
			return fmt.Errorf("leak: not all seats could be had: %+v", p)
		}
	}
	return nil
}
