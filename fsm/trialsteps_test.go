package fsm_test

import (
	"bytes"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
)

var programNames = []string{"a", "b", "c"}

const programSessions = 8

// programPerson is whose a session is: some people have two.
func programPerson(n int) lease.Principal {
	who := [programSessions]string{"ann", "ann", "ann", "bob", "bob", "ann", "cyd", "cyd"}[n]
	host := [programSessions]int{0, 0, 0, 0, 0, 1, 1, 1}[n]
	return lease.Principal{User: who, Host: []string{"h1", "h2"}[host], IP: []string{"10.0.0.1", "10.0.1.2"}[host], Project: map[string]string{"bob": "p"}[who]}
}

func programTenant(n int) string {
	if n == programSessions-1 { // few
		return "lab"
	}
	return "default"
}

func (r *trial) tenant(d *dice) string {
	if d.n(8) == 7 {
		return "lab"
	}
	return "default"
}

func (r *trial) numbered(d *dice, n int) lease.SessionRef {
	ref := session(n, 0)
	ref.Incarnation = 1 + r.runs[n]
	switch d.n(4) {
	case 0:
		return ref
	case 3:
		ref.Seq = r.seqs[n] // again
		return ref
	}
	known := false
	r.f[0].Read(func(b *lease.Ledger) {
		_, known = b.Locate(lease.RenewMany{Sessions: []lease.Heartbeat{{ID: ref.ID, Digest: ref.Digest, Incarnation: 1}}})
	})
	if !known {
		r.seqs[n] = 0
	}
	r.seqs[n]++
	ref.Seq = r.seqs[n]
	return ref
}

func (r *trial) item(d *dice) lease.Item {
	var names []string
	r.f[0].Read(func(b *lease.Ledger) {
		for _, p := range b.Pools("") {
			if !p.Suite && p.Total > 0 && !slices.Contains(names, p.Feature) {
				names = append(names, p.Feature)
			}
		}
	})
	x := lease.Item{Count: 1 + d.n(3), Version: pick(d, "", "", "", "1", "2", "1.0")}
	if at := d.n(len(names) + 1); at < len(names) {
		x.Feature = names[at]
	} else {
		x.Feature = pick(d, programNames...)
	}
	return x
}

func (r *trial) leases() (all []lease.Lease) {
	r.f[0].Read(func(b *lease.Ledger) { all, _ = b.Leases(lease.Filter{}, 0, 1000) })
	return all
}

func (r *trial) some(d *dice) lease.Lease {
	if all := r.leases(); len(all) > 0 {
		return all[d.n(len(all))]
	}
	return lease.Lease{}
}

// spoil gives one number or text of a command a value that no client means.
func spoil(c lease.Command, d *dice) lease.Command {
	v := reflect.New(reflect.TypeOf(c)).Elem()
	v.Set(reflect.ValueOf(c))
	var leaves []reflect.Value
	var visit func(v reflect.Value)
	visit = func(v reflect.Value) {
		switch v.Kind() {
		case reflect.Struct:
			for i := range v.NumField() {
				if v.Type().Field(i).IsExported() {
					visit(v.Field(i))
				}
			}
		case reflect.Slice:
			if v.Len() > 0 && v.Type().Elem().Kind() != reflect.Uint8 {
				own := reflect.MakeSlice(v.Type(), v.Len(), v.Len())
				reflect.Copy(own, v)
				v.Set(own)
				for i := range v.Len() {
					visit(v.Index(i))
				}
			}
		case reflect.Int, reflect.Int64, reflect.Uint64, reflect.Uint32, reflect.Uint8, reflect.String, reflect.Bool:
			if v.CanSet() {
				leaves = append(leaves, v)
			}
		}
	}
	visit(v)
	if len(leaves) == 0 {
		return c
	}
	at := leaves[d.n(len(leaves))]
	switch at.Kind() {
	case reflect.Int, reflect.Int64:
		at.SetInt(pick[int64](d, -1, 0, math.MaxInt64, math.MinInt64, 1<<31, 1<<32+1, 1_000_000, 10_001, 7))
	case reflect.Uint64:
		at.SetUint(pick[uint64](d, 0, math.MaxUint64, 1<<63, 1<<32, 2))
	case reflect.Uint32:
		at.SetUint(pick[uint64](d, 0, math.MaxUint32, 1<<31, 1<<24, 2))
	case reflect.Uint8:
		at.SetUint(pick[uint64](d, 0, 255, 128, 16, 2))
	case reflect.String:
		at.SetString(pick(d, "", " ", "A", "a b", "0", "İ", "*", strings.Repeat("x", 128), "é", ":", "a:VERSION=1"))
	case reflect.Bool:
		at.SetBool(!at.Bool())
	}
	return v.Interface().(lease.Command)
}

func (r *trial) step(op operation) {
	d := &dice{p: op.p}
	switch op.kind {
	case "checkout", "queue", "partial", "tentative", "job":
		n := d.n(programSessions)
		c := lease.Checkout{Tenant: programTenant(n), Session: r.numbered(d, n), Principal: programPerson(n), Items: []lease.Item{r.item(d)}}
		for range pick(d, 0, 0, 0, 1, 2) {
			c.Items = append(c.Items, r.item(d))
		}
		switch op.kind {
		case "queue":
			c.Wait = time.Duration(200-d.n(200)) * time.Second
		case "partial":
			c.Partial = true
		case "tentative":
			c.Tentative = true
		case "job":
			c.Booking = pick(d, "j1", "j2")
			if d.n(2) == 1 {
				c.Wait = time.Minute
			}
		}
		c.Ephemeral = c.Session.Seq == 0 && d.n(6) == 1
		r.add(d.n(3) == 1, c)
	case "renew":
		n := d.n(programSessions)
		c := lease.Renew{Session: session(n, 0), Idle: pick(d, 0, 0, 10*time.Second, 20*time.Minute)}
		if d.n(3) == 1 {
			c.Held = []lease.Ref{r.some(d).Ref}
		}
		r.add(false, c)
	case "many":
		var c lease.RenewMany
		for i := d.n(2); i < programSessions; i += 1 + d.n(2) {
			s := session(i, 0)
			c.Sessions = append(c.Sessions, lease.Heartbeat{ID: s.ID, Digest: s.Digest, Incarnation: 1})
		}
		r.flush()
		r.add(false, r.f[0].Located(c))
	case "checkin":
		n := d.n(programSessions)
		c := lease.CheckIn{Session: r.numbered(d, n), Close: d.n(5) == 1}
		if d.n(2) == 1 {
			if l := r.some(d); l.ID != 0 {
				for n := range programSessions {
					if session(n, 0).ID == l.Session {
						c.Session, c.Refs = session(n, 0), []lease.Ref{l.Ref}
					}
				}
			}
		}
		r.add(d.n(3) == 1, c)
	case "leave":
		r.add(false, lease.Leave{Session: session(d.n(programSessions), 0)})
	case "borrow":
		n := d.n(programSessions)
		r.add(false, lease.Borrow{Tenant: programTenant(n), Session: r.numbered(d, n), Principal: programPerson(n), Item: r.item(d), For: pick(d, time.Minute, time.Hour, 20*time.Hour, 2*time.Second)})
	case "reborrow":
		r.add(false, lease.RenewBorrow{Ref: r.some(d).Ref, For: pick(d, time.Minute, 2*time.Hour)})
	case "return":
		r.add(false, lease.ReturnEarly{Ref: r.some(d).Ref})
	case "revoke":
		r.add(false, lease.RevokeBorrow{ID: r.some(d).ID, AtOnce: d.n(2) == 1, By: "root"})
	case "kill":
		r.add(false, lease.Kill{Refs: []lease.Ref{r.some(d).Ref, r.some(d).Ref}, By: "root"})
	case "book":
		c := lease.MakeBooking{Tenant: r.tenant(d), ID: pick(d, "j1", "j2"), For: pick(d, time.Minute, time.Hour, 30*time.Hour), Items: []lease.Item{r.item(d)}}
		if d.n(3) == 1 {
			c.Items = append(c.Items, r.item(d))
		}
		if d.n(2) == 1 {
			who := programPerson(d.n(programSessions))
			c.Only = pick(d, lease.Principal{User: who.User}, lease.Principal{User: who.User, Host: who.Host})
		}
		if r.raised && d.n(2) == 1 {
			c.Items = pick(d, c.Items, c.Items, nil)
			r.add(false, lease.HoldBooking{MakeBooking: c, Wait: pick(d, time.Hour, time.Minute, 0)})
			break
		}
		r.add(false, c)
	case "cancel":
		r.add(false, lease.CancelBooking{ID: pick(d, "j1", "j2")})
	case "install":
		r.flush()
		r.add(false, r.license(d))
	case "remove":
		r.add(false, lease.RemoveLicense{ID: pick(d, "L1", "L2", "L3", "L4"), Vendor: pick(d, "v", "v", "", "w"), Tenant: r.tenant(d)})
	case "policy":
		r.add(false, r.policy(d))
	case "fence":
		r.add(false, lease.Fence{})
		r.flush()
		if d.n(8) < 7 {
			r.passed = r.f[0].Fence()
		}
	case "tick":
		c := lease.Tick{}
		if d.n(2) == 1 {
			c.Agreed = r.wall(r.f[0].Status().Now.Add(r.passed))
		}
		r.add(false, c)
	case "due":
		r.flush()
		// What the leader proposes was due before the entry is applied.
		if cmds := r.f[0].Due(1 + d.n(40)); len(cmds) > 0 {
			r.add(false, cmds...)
		}
	case "wait":
		r.flush()
		r.passed += pick(d, time.Second, time.Second, 10*time.Second, 61*time.Second, 5*time.Minute, 2*time.Hour, 25*time.Hour, 70*time.Hour)
	case "clock":
		r.flush()
		const minute = 60 * 1000
		r.off += pick[lease.Date](d, minute, 20*minute, 26*60*minute, -30*minute, 80*60*minute)
	case "lead":
		r.lead()
	case "backup":
		r.flush()
		var file bytes.Buffer
		if _, err := r.f[0].Backup("n", "test", time.Unix(0, 0)).WriteTo(&file); err != nil {
			panic(err)
		}
		b, err := fsm.ReadBackup(bytes.NewReader(file.Bytes()))
		if err != nil {
			differ("backup", "cannot be read: %v", err)
		}
		r.say("a backup is made")
		r.backup, r.sum = file.Bytes(), b.Sum
	case "restore":
		if r.backup != nil {
			r.flush()
			name := r.f[0].Status().ClusterID
			if d.n(4) == 1 {
				name += "+"
			}
			half := len(r.backup) / 2
			r.add(false, fsm.RestorePart{Sum: r.sum, Data: r.backup[:half]})
			if d.n(3) == 1 {
				r.flush()
				r.twin(0)
			}
			r.add(false, fsm.RestorePart{Sum: r.sum, Offset: uint64(half), Data: r.backup[half:]})
			if d.n(3) == 1 { // the twin is restored in between
				r.flush()
				r.twin(0)
			}
			r.add(true, fsm.Restore{Sum: r.sum, Size: uint64(len(r.backup)), ClusterID: name})
			r.flush()
			r.passed = r.f[0].Fence()
		}
	case "recover":
		r.flush()
		r.index++
		r.say("the cluster is recovered")
		r.split, r.snap = nil, nil
		for _, f := range r.f {
			f.Recover(fsm.Recovery{Index: r.index, Term: r.term, Lineage: "l", Fence: time.Second})
		}
		r.lead()
		r.passed = r.f[0].Fence()
	case "raise":
		r.flush()
		r.add(false, fsm.RaiseVersion{Version: fsm.LatestVersion})
		r.flush()
		r.raised = true
	case "twin":
		r.flush()
		r.twin(d.n(2))
	case "again":
		if len(r.sent) > 0 {
			c := r.sent[len(r.sent)-1-d.n(min(len(r.sent), 30))]
			if !strings.HasPrefix(fmt.Sprintf("%T", c), "fsm.") {
				r.add(false, c)
			}
		}
	case "rotate":
		r.add(false, lease.RotateBorrowKey{Kid: fmt.Sprint("k", d.n(4)), Public: [32]byte{1}, Seed: [32]byte{2}})
	case "token":
		n := d.n(4)
		x := access.Token{ID: fmt.Sprintf("%016x", n), Digest: access.Digest{byte(n + 1)}, Role: access.Admin, Description: pick(d, "", "x")}
		r.flush()
		table, _ := r.f[0].Access()
		if d.n(3) == 1 {
			r.add(false, fsm.RevokeToken{ID: x.ID})
		} else {
			r.add(false, fsm.CreateToken{Token: x, First: !table.Enforced()})
		}
	case "trust":
		if r.raised {
			r.add(false, lease.TrustKey{Key: pick(d, "v+1", "v+2", "w+1"), Remove: d.n(3) == 1, By: "root"})
		}
	case "newrun": // a process that takes over, or one that was taken over, or a stranger
		n := d.n(programSessions)
		s := session(n, 0)
		switch d.n(4) {
		case 0, 1:
			r.runs[n]++
			r.seqs[n] = 0
		case 2:
			s.Digest[0]++
		}
		s.Incarnation = 1 + r.runs[n]
		r.add(false, lease.Renew{Session: s})
	case "flood": // others than the few, who ask once
		for k := range 1 + d.n(8) {
			n := 100 + len(r.sent) + k
			c := lease.Checkout{Tenant: r.tenant(d), Session: session(n, 1), Principal: lease.Principal{User: fmt.Sprint("x", n), Host: "h3"}, Items: []lease.Item{r.item(d)}}
			if d.n(2) == 1 {
				c.Wait = time.Minute
			}
			r.add(k > 0, c)
		}
	case "spoiled":
		r.spoils = d
	case "expire":
		l := r.some(d)
		r.add(false, lease.Expire{Ref: l.Ref, Rev: l.Rev + uint64(d.n(2))})
	default:
		panic(op.kind)
	}
}
