package fsm_test

import (
	"bytes"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

var mirrorPrograms = flag.Uint64("mirror-programs", 25, "random programs with a mirror")

const mirrorStale = 3 * time.Minute

// mirrorProgram sends random reports, jobs, licenses and policies to two replicas. Its expectations come from the
// reports that it has sent.
type mirrorProgram struct {
	*replica
	random          *rand.Rand
	restored        *fsm.FSM
	now, reported   time.Duration
	claim, revision uint64
	pools           map[lease.ExternalKey]*lease.ExternalChange // Begun has all checkouts of the pool
	ids             int
}

func oneOf[T any](p *mirrorProgram, list ...T) T { return list[p.random.IntN(len(list))] }

func (p *mirrorProgram) do(cmd lease.Command) lease.Reply {
	p.t.Helper()
	p.now += time.Millisecond
	data, err := fsm.EncodeBatch(p.Status().Epoch.Index, lease.Time(p.now), launch+lease.Date(p.now.Milliseconds()), []lease.Command{cmd})
	if err != nil {
		p.t.Fatal(err)
	}
	p.index++
	entry := &raft.Log{Index: p.index, Term: 1, Data: data}
	outcome := p.Apply(entry).(fsm.Outcome)
	if other := p.restored.Apply(entry).(fsm.Outcome); other.StateHash != outcome.StateHash {
		p.t.Fatalf("%+v: the restored replica responds %+v, the other %+v", cmd, other.Replies[0], outcome.Replies[0])
	}
	p.Read(func(b *lease.Ledger) {
		if err := b.Check(); err != nil {
			p.t.Fatalf("after %T%+[1]v: %v", cmd, err)
		}
		b.Raised("")
		b.Leases(lease.Filter{}, 0, 1000)
	})
	return outcome.Replies[0]
}

func (p *mirrorProgram) who() lease.Principal {
	return lease.Principal{User: oneOf(p, "ann", "bob", "eve"), Host: oneOf(p, "h1", "h2")}
}

func (p *mirrorProgram) items() []lease.Item {
	return []lease.Item{{Feature: oneOf(p, "cad", "fem"), Version: oneOf(p, "", "", "2"), Count: 1 + p.random.IntN(2)}}
}

func (p *mirrorProgram) subject() lease.Subject {
	return oneOf(p, lease.Subject{Type: lease.SubjectUser, Name: "ann"}, lease.Subject{Type: lease.SubjectGroup, Name: "g"}, lease.Subject{Type: lease.SubjectHost, Name: "h1"})
}

// change edits one pool of the simulated server, and returns the difference.
func (p *mirrorProgram) change() lease.ExternalChange {
	c := lease.ExternalChange{ExternalKey: lease.ExternalKey{Server: oneOf(p, "s1", "s1", "s2"), Vendor: "acme", Feature: oneOf(p, "cad", "fem"), Version: oneOf(p, "", "", "2")}}
	old := p.pools[c.ExternalKey]
	if was := (lease.ExternalKey{Server: c.Server, Vendor: "acme", Feature: c.Feature, Version: oneOf(p, "", "2")}); old == nil && p.pools[was] != nil {
		c.Was, old = was, p.pools[was]
		delete(p.pools, was)
	} else if old != nil && p.random.IntN(8) == 0 {
		if c.Presence = oneOf(p, lease.PoolMissing, lease.PoolRemoved); c.Presence == lease.PoolRemoved {
			delete(p.pools, c.ExternalKey)
		}
		old.Presence = c.Presence
		return c
	}
	c.ExternalFacts = lease.ExternalFacts{Total: oneOf(p, 3, 6, 6, 6, lease.UnknownTotal), Headroom: oneOf(p, 0, 0, 1), Highest: oneOf(p, "", "1", "2"), UseLicense: c.Feature == "fem"}
	for range p.random.IntN(3) {
		c.Reservations = append(c.Reservations, lease.ExternalReservation{For: oneOf(p, p.subject(), p.subject(), lease.Subject{}), Seats: p.random.IntN(3)})
	}
	next := c
	if old != nil {
		for _, h := range old.Begun {
			if p.random.IntN(3) == 0 {
				c.Ended = append(c.Ended, h.ID)
			} else {
				next.Begun = append(next.Begun, h)
			}
		}
	}
	for range p.random.IntN(3) {
		p.ids++
		who := p.who()
		c.Begun = append(c.Begun, lease.ExternalCheckout{ID: uint64(p.ids), User: who.User, Host: who.Host, Count: 1 + p.random.IntN(2)})
	}
	next.Begun = append(next.Begun, c.Begun...)
	p.pools[c.ExternalKey] = &next
	return c
}

func (p *mirrorProgram) report() {
	reply := p.do(lease.UpdateMirror{Tenant: "default", Name: "old", Claim: p.claim, Revision: p.revision, Pools: []lease.ExternalChange{p.change()}, Complete: true})
	if p.revision, p.reported = p.revision+1, p.now; reply.Refusal != nil {
		p.t.Fatal(reply.Refusal)
	}
	// Only the mirror provides cad. Each listed seat is counted, and nothing is counted that neither a report nor a job has.
	least, most, inUse := 0, 0, 0
	for key, pool := range p.pools {
		for _, h := range pool.Begun {
			if key.Feature != "cad" {
				continue
			}
			if most += h.Count; pool.Presence == lease.PoolListed && pool.Total != lease.UnknownTotal {
				least += h.Count
			}
		}
	}
	p.Read(func(b *lease.Ledger) {
		leases, _ := b.Leases(lease.Filter{Feature: "cad"}, 0, 1000)
		for _, l := range leases {
			if inUse += l.Count; l.External == nil {
				most += l.Count
			}
		}
	})
	if inUse < least || inUse > most {
		p.t.Fatalf("%d seats are in use, want %d to %d", inUse, least, most)
	}
}

func (p *mirrorProgram) checkout() {
	p.ids++
	c := lease.Checkout{Session: session(p.ids, 1), Principal: p.who(), Items: p.items(), Wait: oneOf(p, 0, 0, 5*time.Minute)}
	reply := p.do(c)
	if reply.Refusal != nil || c.Items[0].Feature != "cad" {
		return
	}
	if p.now-p.reported >= mirrorStale {
		p.t.Fatalf("a seat was granted %v after the last report", p.now-p.reported)
	}
	p.Read(func(b *lease.Ledger) {
		fits := func(x lease.PoolStatus) bool {
			return x.Feature == "cad" && x.Version == reply.Leases[0].Version && x.InUse >= c.Items[0].Count && x.InUse <= x.Total
		}
		if !slices.ContainsFunc(b.Pools(""), fits) {
			p.t.Fatalf("a seat was granted beyond the server's total: %+v", b.Pools(""))
		}
	})
}

func (p *mirrorProgram) step() {
	job := fmt.Sprint("job", p.random.IntN(4))
	switch p.random.IntN(16) {
	case 0, 1, 2, 3:
		p.report()
	case 4, 5, 6:
		p.checkout()
	case 7, 8:
		p.do(lease.CheckIn{Session: session(p.ids-p.random.IntN(6), 0)})
	case 9, 10:
		only := oneOf(p, p.who(), lease.Principal{User: "ann"}, lease.Principal{})
		p.do(lease.HoldBooking{Wait: time.Minute, MakeBooking: lease.MakeBooking{ID: job, For: 2 * time.Minute, Items: p.items(), Only: only}})
	case 11:
		p.do(lease.CancelBooking{ID: job})
	case 12:
		newer := entitled("2", "fem", 3)
		newer.Version = "2"
		p.do(oneOf[lease.Command](p, installs("A", entitled("1", "fem", 4)), installs("A", entitled("1", "fem", 4), newer), lease.RemoveLicense{Tenant: "default", ID: "A"}))
	case 13:
		rule := lease.Rule{Kind: oneOf(p, lease.RuleReserve, lease.RuleMax), Feature: oneOf(p, "cad", "fem"), Who: p.subject(), Seats: 2}
		groups := []lease.PolicyGroup{{Name: "g", Members: []string{oneOf(p, "ann", "bob")}}}
		p.do(lease.ApplyPolicy{Expected: lease.AnyVersion, Policy: lease.Policy{Groups: groups, Rules: []lease.Rule{rule}}})
	case 14:
		p.now += oneOf(p, 10*time.Second, 40*time.Second, mirrorStale)
		p.do(lease.Tick{})
		for _, due := range p.Due(100) {
			p.do(due)
		}
	case 15:
		if !bytes.Equal(bytesOf(p.t, p.FSM), bytesOf(p.t, p.restored)) {
			p.t.Fatal("the snapshots of the replicas differ")
		}
		p.restored = p.reloaded()
	}
}

// restore restores a backup over the current state, and checks that nothing is granted from it without a new report.
func (p *mirrorProgram) restore(backup *fsm.FSM) {
	p.reloaded().Read(func(current *lease.Ledger) {
		backup.Read(func(b *lease.Ledger) {
			b.Resume(current, p.random.IntN(2) == 0)
			if err := b.Check(); err != nil {
				p.t.Fatal("after a restore: ", err)
			}
			if slices.ContainsFunc(b.Pools(""), func(x lease.PoolStatus) bool { return x.External != nil && !x.External.Stale }) {
				p.t.Fatal("a report is trusted after a restore")
			}
		})
	})
}

func TestRandomProgramsWithAMirror(t *testing.T) {
	for seed := range *mirrorPrograms {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			p := &mirrorProgram{replica: newReplica(t, "c"), random: rand.New(rand.NewPCG(seed, 0)), pools: map[lease.ExternalKey]*lease.ExternalChange{}, now: time.Second, ids: 10}
			p.restored = p.reloaded()
			p.claim = p.do(lease.ClaimMirror{Tenant: "default", Name: "old", Process: "p", StaleAfter: mirrorStale}).Claim
			var backup *fsm.FSM
			for n := range 200 {
				if p.step(); n == 150 {
					backup = p.reloaded()
				}
			}
			p.restore(backup)
			p.now += lease.MirrorTakeover
			p.do(lease.RemoveMirror{Tenant: "default", Name: "old"})
			p.Read(func(b *lease.Ledger) {
				leases, _ := b.Leases(lease.Filter{}, 0, 1000)
				if slices.ContainsFunc(leases, func(l lease.Lease) bool { return l.External != nil }) || len(b.Mirrors("")) > 0 {
					t.Errorf("the mirror has left something behind; its pools were %v", slices.Collect(maps.Keys(p.pools)))
				}
			})
		})
	}
}
