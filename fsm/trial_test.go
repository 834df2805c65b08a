package fsm_test

import (
	"bytes"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// trial runs a program on three replicas, by what happens to them.
type trial struct {
	f           [3]*fsm.FSM
	heard       [3][]lease.Event // of the last entry
	split       *lease.Ledger    // a ledger that is given each command in an entry of its own
	index, term uint64
	raised      bool // to the latest log version: before, replicas that were restored may differ
	pending     []lease.Command
	passed      time.Duration  // since the last entry
	off         lease.Date     // how far the wall clock is from cluster time
	seqs, runs  map[int]uint64 // by session
	backup      []byte
	sum         [32]byte
	sent        []lease.Command // may come again
	spoils      *dice           // the next command
	// A snapshot that was taken and is not written out yet, until when, and what it must be.
	snap      raft.FSMSnapshot
	snapUntil uint64
	snapIs    []byte

	quiet bool
	say   func(format string, args ...any)
	done  map[string]int // by kind of command; may be nil
}

const (
	steady   = iota // reads the whole log
	restored        // is replaced by a snapshot now and then
	asked           // is read and written out all the time
)

type fatal struct{ err error }

type difference struct{ class, detail string }

func differ(class, format string, args ...any) {
	panic(difference{class, fmt.Sprintf(format, args...)})
}

func (r *trial) options(i int) fsm.Options {
	return fsm.Options{
		Fatal:   func(err error) { panic(fatal{err}) },
		Observe: func(_ *raft.Log, _ *logv1.Entry, _ fsm.Outcome, _ *lease.Ledger, e []lease.Event) { r.heard[i] = e },
	}
}

// try runs a program; "" means that the replicas agree. class tells kinds of differences apart.
func try(prog []operation, say func(string, ...any), done map[string]int) (class, detail string) {
	r := &trial{seqs: map[int]uint64{}, runs: map[int]uint64{}, say: say, done: done}
	if say == nil {
		r.say, r.quiet = func(string, ...any) {}, true
	}
	for i := range r.f {
		r.f[i] = fsm.New(r.options(i))
	}
	defer func() {
		if x := recover(); x != nil {
			if f, ok := x.(fatal); ok {
				class, detail = "fatal", f.err.Error()
				return
			}
			if d, ok := x.(difference); ok {
				class, detail = d.class, d.detail
				return
			}
			buf := make([]byte, 4096)
			class, detail = "panic", fmt.Sprint(x)+"\n"+ownStack(buf)
		}
	}()
	r.split = lease.NewLedger()
	if err := r.split.SetLogVersion(fsm.FirstVersion); err != nil {
		return "raised", err.Error()
	}
	r.lead()
	r.add(false, lease.RotateBorrowKey{Kid: "k", Public: [32]byte{1}, Seed: [32]byte{2}})
	for _, op := range prog {
		r.step(op)
	}
	r.flush()
	r.foretell()
	r.compareSnapshots("at the end")
	return "", ""
}

func (r *trial) lead() {
	r.flush()
	data, err := fsm.EncodeLead(fsm.Lead{Node: "n", ClusterID: "c1"}, r.wall(r.f[0].Status().Now))
	if err != nil {
		panic(err)
	}
	r.index++
	r.term++
	r.all(&raft.Log{Index: r.index, Term: r.term, Data: data}, nil)
}

func (r *trial) wall(now lease.Time) lease.Date { return launch + lease.Date(now/1e6) + r.off }

func (r *trial) add(join bool, cmds ...lease.Command) {
	if !join {
		r.flush()
	}
	_, raise := cmds[0].(fsm.RaiseVersion) // a version that nobody understands must stop a replica
	if r.spoils != nil && !raise {
		cmds = slices.Clone(cmds)
		cmds[0] = spoil(cmds[0], r.spoils)
		r.spoils = nil
	}
	r.pending = append(r.pending, cmds...)
}

func (r *trial) flush() {
	cmds := r.pending
	r.pending = nil
	if len(cmds) == 0 {
		return
	}
	st := r.f[0].Status()
	stamp := st.Now.Add(r.passed)
	r.passed = 0
	data, err := fsm.EncodeBatch(st.Epoch.Index, stamp, r.wall(stamp), cmds)
	if err != nil {
		return // no client could send it
	}
	r.index++
	if !r.quiet {
		r.say("entry %d at %v, wall %v", r.index, time.Duration(stamp), r.wall(stamp).Time().Format("2006-01-02 15:04:05"))
	}
	for _, c := range cmds {
		if r.quiet {
			break
		}
		if _, big := c.(fsm.RestorePart); !big {
			r.say("    %T%s", c, strings.TrimPrefix(fmt.Sprintf("%+v", c), fmt.Sprintf("%T", c)))
		}
	}
	r.all(&raft.Log{Index: r.index, Term: r.term, Data: data}, cmds)
	r.sent = append(r.sent, cmds...)
}

// cut hands the commands to a ledger as if each had come in an entry of its own with the same stamp.
func (r *trial) cut(l *raft.Log, replies []lease.Reply) {
	e, err := fsm.Decode(l.Data)
	if err != nil || r.split == nil {
		return
	}
	if e.Lead != nil {
		r.split.Advance(r.split.Now(), lease.Date(e.Calendar))
		return
	}
	r.split.Advance(lease.Time(e.Stamp), lease.Date(e.Calendar))
	for i, pb := range e.Commands {
		c := fsm.FromCommand(pb)
		switch c := c.(type) {
		case fsm.Restore:
			r.split = nil
			return
		case fsm.RaiseVersion:
			if err := r.split.SetLogVersion(c.Version); err != nil {
				differ("raised", "%v", err)
			}
		}
		if strings.HasPrefix(fmt.Sprintf("%T", c), "fsm.") {
			continue
		}
		r.split.Advance(lease.Time(e.Stamp), lease.Date(e.Calendar))
		if reply := r.split.Apply(l.Index, c); !same(reflect.ValueOf(reply), reflect.ValueOf(replies[i])) {
			differ("cut", "%T is answered\n  together: %s\n  apart: %s", c, inWords(&replies[i]), inWords(&reply))
		}
	}
	r.split.TakeEvents()
}

// late takes a snapshot and writes it out some entries later, as raft does: it must be what it was.
func (r *trial) late(index uint64) {
	if r.snap != nil && index >= r.snapUntil {
		var sink kept
		if err := r.snap.Persist(&sink); err != nil {
			panic(err)
		}
		if !bytes.Equal(sink.Bytes(), r.snapIs) {
			differ("snapshot/late", "a snapshot that is written out later is another: %s", firstDifference(r.snapIs, sink.Bytes()))
		}
		r.snap = nil
	}
	if r.snap == nil {
		var err error
		if r.snap, err = r.f[asked].Snapshot(); err != nil {
			panic(err)
		}
		r.snapUntil, r.snapIs = index+1+index*7%5, bytesWritten(r.f[restored])
	}
}

func (r *trial) all(l *raft.Log, cmds []lease.Command) {
	var o [3]fsm.Outcome
	for i, f := range r.f {
		o[i] = f.Apply(&raft.Log{Index: l.Index, Term: l.Term, Data: bytes.Clone(l.Data)}).(fsm.Outcome)
	}
	for i := range o[0].Replies {
		if r.done != nil && o[0].Replies[i].Refusal == nil {
			r.done[fmt.Sprintf("%T", cmds[i])]++
		}
		if !r.quiet {
			r.say("      -> %s", inWords(&o[0].Replies[i]))
		}
	}
	r.cut(l, o[0].Replies)
	for i := 1; i < 3; i++ {
		who := []string{"", "restored", "frozen"}[i]
		for k := range o[0].Replies {
			if !same(reflect.ValueOf(o[0].Replies[k]), reflect.ValueOf(o[i].Replies[k])) {
				class := "reply"
				if o[0].StateHash == o[i].StateHash {
					class = "reply-unhashed"
				}
				differ(class+"/"+who, "%T is answered\n  whole: %s\n  %s: %s", cmds[k], inWords(&o[0].Replies[k]), who, inWords(&o[i].Replies[k]))
			}
		}
		if o[0].StateHash != o[i].StateHash {
			differ("hash/"+who, "state hashes differ")
		}
		if !same(reflect.ValueOf(r.heard[0]), reflect.ValueOf(r.heard[i])) {
			differ("events/"+who, "events\n  whole: %+v\n  %s: %+v", r.heard[0], who, r.heard[i])
		}
	}
	r.late(l.Index)
	r.f[asked].Due(1 + int(l.Index%5))
	r.f[asked].Read(func(b *lease.Ledger) { // this one is asked much
		n := int(l.Index % programSessions)
		b.Preview(lease.Checkout{Tenant: programTenant(n), Session: session(n, 0), Principal: programPerson(n), Items: []lease.Item{{Feature: programNames[l.Index%3], Count: 1 + n%3}, {Feature: programNames[l.Index/3%3], Count: 1}}})
		if l.Index%4 == 0 {
			b.Pools("")
			b.Alarms("")
			b.Tenants(nil)
			b.Queue("", "", 10)
			b.Leases(lease.Filter{Search: "a"}, 0, 10)
			b.ExplainPolicy(b.Policy(""))
			b.ListBookings("", 10)
			b.LiveUsage("")
			b.BorrowKeys()
		}
	})
}

// foretell compares what both replicas would answer now, and what they show.
func (r *trial) foretell() {
	r.f[steady].Read(func(a *lease.Ledger) {
		r.f[restored].Read(func(b *lease.Ledger) {
			if err := a.Check(); err != nil {
				differ("check", "%v", err)
			}
			if what, x, y := differentlyDerived(a, b); what != "" {
				differ("derived "+what, "whole: %s\nrestored: %s", x, y)
			}
			if x, y := a.Pools(""), b.Pools(""); !same(reflect.ValueOf(x), reflect.ValueOf(y)) {
				differ("pools", "%+v\n%+v", x, y)
			}
			if x, y := a.Alarms(""), b.Alarms(""); !slices.Equal(x, y) {
				differ("alarms", "%q\n%q", x, y)
			}
			if x, y := a.Queue("", "", 100), b.Queue("", "", 100); !same(reflect.ValueOf(x), reflect.ValueOf(y)) {
				differ("queue", "%+v\n%+v", x, y)
			}
			for n := range programSessions {
				for k := range len(programNames) * 3 {
					c := lease.Checkout{Tenant: "default", Session: session(n, 0), Principal: programPerson(n), Items: []lease.Item{{Feature: programNames[k/3], Count: 1 + k%3}}}
					x, okx := a.Preview(c)
					y, oky := b.Preview(c)
					if okx != oky || !same(reflect.ValueOf(x), reflect.ValueOf(y)) {
						class := "preview"
						if okx == oky {
							class = "preview-text"
						}
						var ask [2]string
						for i, p := range []lease.PreviewItem{x[0], y[0]} {
							ask[i] = fmt.Sprintf("free %d position %d refusal %+v", p.Free, p.Position, p.Refusal)
						}
						differ(class, "%+v is foretold\n  whole: %v %s\n  restored: %v %s", c, okx, ask[0], oky, ask[1])
					}
				}
			}
		})
	})
}

func bytesWritten(f *fsm.FSM) []byte {
	var buf bytes.Buffer
	if _, err := f.WriteTo(&buf); err != nil {
		differ("write", "%v", err)
	}
	return buf.Bytes()
}

func (r *trial) compareSnapshots(when string) {
	one, two, three := bytesWritten(r.f[0]), bytesWritten(r.f[1]), bytesWritten(r.f[2])
	if !bytes.Equal(one, two) {
		differ("snapshot/restored", "snapshots differ %s: %s", when, firstDifference(one, two))
	}
	if !bytes.Equal(one, three) {
		differ("snapshot/frozen", "snapshots differ %s: %s", when, firstDifference(one, three))
	}
}

// twin replaces the second replica by a snapshot: its own, or that of the first.
func (r *trial) twin(of int) {
	if !r.raised {
		return
	}
	from := []int{restored, asked}[of]
	snap := bytesWritten(r.f[from])
	if of == 1 {
		if own := bytesWritten(r.f[restored]); !bytes.Equal(own, snap) {
			differ("snapshot/restored", "snapshots differ: %s", firstDifference(snap, own))
		}
	}
	next := fsm.New(r.options(restored))
	if of == 1 { // a running node that has fallen behind
		next = r.f[restored]
	}
	if err := next.Restore(io.NopCloser(bytes.NewReader(snap))); err != nil {
		differ("restore", "%v", err)
	}
	if again := bytesWritten(next); !bytes.Equal(again, snap) {
		differ("snapshot/reloaded", "a restored replica writes another snapshot: %s", firstDifference(snap, again))
	}
	r.f[restored] = next
	r.say("--- the second replica is restored from a snapshot")
	r.foretell()
}

func firstDifference(one, two []byte) string {
	x, _ := fsm.OpenSnapshot(one)
	y, _ := fsm.OpenSnapshot(two)
	for i := range max(len(x), len(y)) {
		if i >= len(x) || i >= len(y) {
			return fmt.Sprintf("%d and %d records", len(x), len(y))
		}
		if a, b := x[i].String(), y[i].String(); a != b {
			return fmt.Sprintf("record %d\n  %s\n  %s", i, a, b)
		}
	}
	return "no record differs"
}

// same is DeepEqual for which a nil slice or map is an empty one.
func same(a, b reflect.Value) bool {
	if a.Kind() != b.Kind() {
		return false
	}
	switch a.Kind() {
	case reflect.Slice, reflect.Array:
		if a.Len() != b.Len() {
			return false
		}
		for i := range a.Len() {
			if !same(a.Index(i), b.Index(i)) {
				return false
			}
		}
		return true
	case reflect.Pointer, reflect.Interface:
		if a.IsNil() || b.IsNil() {
			return a.IsNil() == b.IsNil()
		}
		return same(a.Elem(), b.Elem())
	case reflect.Struct:
		for i := range a.NumField() {
			if !same(a.Field(i), b.Field(i)) {
				return false
			}
		}
		return true
	case reflect.Map:
		return reflect.DeepEqual(a.Interface(), b.Interface())
	default:
		return a.Equal(b)
	}
}

func inWords(r *lease.Reply) string {
	var out []string
	add := func(format string, args ...any) { out = append(out, fmt.Sprintf(format, args...)) }
	if r.Refusal != nil {
		add("refused %+v", *r.Refusal)
	}
	for _, l := range r.Leases {
		add("lease %d token %d of %s %s seats %v charge %d state %v remaining %v", l.ID, l.Token, l.Feature, l.Version, l.Seats, l.Charge, l.State, l.Remaining)
	}
	for _, l := range r.Lost {
		add("lost %+v", l)
	}
	for _, l := range r.Released {
		add("released %+v", l)
	}
	for _, x := range r.Refused {
		add("not got %+v: %+v", x.Item, *x.Refusal)
	}
	if len(r.Renewed) > 0 {
		add("renewed %+v", r.Renewed)
	}
	if r.Place != nil {
		add("place %+v", *r.Place)
	}
	if r.Booking != nil {
		add("booking %+v", *r.Booking)
	}
	if r.Lent != nil {
		add("lent %+v", *r.Lent)
	}
	if r.PolicyVersion != 0 {
		add("policy %d same %v", r.PolicyVersion, r.PolicySame)
	}
	if len(out) == 0 {
		return "done"
	}
	return strings.Join(out, "; ")
}

// --- what programs consist of ---

// kept keeps what a snapshot writes.
type kept struct{ bytes.Buffer }

func (*kept) ID() string { return "s" }

func (*kept) Cancel() error { return nil }

func (*kept) Close() error { return nil }
