package invariants

import (
	"maps"
	"math"
	"slices"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/fsm/internal/generator"
	"github.com/seatkeeper/seatkeeper/lease"
)

var changePreviewCases = []string{"refused", "a program loses its seat", "a wait ends", "a seat is above the count", "a booking is uncovered", "nobody is affected"}

// changePreviews previews each change of a license or policy, makes it, and compares the preview with what programs then see.
func changePreviews(r *run) {
	c := previewingCluster{r.newClusterWith(0)}
	scope := generator.ChangingTerms | generator.AllRules | generator.Editions | generator.Lifecycle | generator.NamedUsers | generator.Mirrors
	g := generator.New(r.Run, c, scope, generator.Tenants...)
	for range r.Steps(150) {
		g.Step()
	}
}

type previewingCluster struct{ *cluster }

func (c previewingCluster) Propose(cmds ...lease.Command) (replies []lease.Reply) {
	for _, cmd := range cmds {
		switch x := cmd.(type) {
		case lease.InstallLicense:
			replies = append(replies, c.previewAndApply(x.License.Tenant, cmd))
		case lease.RemoveLicense:
			replies = append(replies, c.previewAndApply(x.Tenant, cmd))
		case lease.ApplyPolicy:
			replies = append(replies, c.previewAndApply(x.Policy.Tenant, cmd))
		default:
			replies = append(replies, c.commit(cmd).Reply)
		}
	}
	return replies
}

func (c previewingCluster) previewAndApply(tenant string, cmd lease.Command) lease.Reply {
	c.ExpireAll()
	c.heartbeats()
	overBefore := c.overuse(tenant)

	predicted := map[lease.Outcome][]lease.Event{}
	copied, err := fsm.CopyLedger(c.view().SeatsOf(tenant))
	check(err)
	refusal := copied.TryChange(c.index+1, tenant, cmd, func(o lease.Outcome, e *lease.Event) { predicted[o] = append(predicted[o], *e) })

	s := c.commit(cmd)
	require((refusal == nil) == s.ok(), "the preview's refusal is %v, but that of the change is %v", refusal, s.Refusal)
	events := slices.Concat(s.events, c.heartbeats())
	var lost, refused []lease.Event
	for _, e := range events {
		if e.Kind == lease.Ended && e.Release == lease.ReleasedLicenseExpired {
			lost = append(lost, e)
		}
		if e.Kind == lease.Dequeued && e.Reason != "" {
			refused = append(refused, e)
		}
	}
	require(slices.Equal(identities(predicted[lease.LosesSeat]), identities(lost)),
		"the preview ends the leases %v, but %v ended", identities(predicted[lease.LosesSeat]), identities(lost))
	require(slices.Equal(identities(predicted[lease.WaitEnds]), identities(refused)),
		"the preview ends the waits %v, but %v ended", identities(predicted[lease.WaitEnds]), identities(refused))

	// A plain feature that the change takes beyond its seats must have a program above the count.
	above := map[string]bool{}
	for _, e := range predicted[lease.AboveCount] {
		above[e.Vendor+" "+e.Feature] = true
		c.fsm.Read(func(ld *lease.Ledger) {
			leases, _ := ld.Leases(lease.Filter{ID: e.Lease.ID}, 0, 1)
			require(len(leases) == 1, "lease %d was to keep its seat, but has ended", e.Lease.ID)
		})
	}
	for _, name := range slices.Sorted(maps.Keys(c.overuse(tenant))) {
		require(above[name] || overBefore[name], "programs use %s beyond its seats, but the preview names none", name)
	}

	c.run.Note("refused", !s.ok())
	c.run.Note("a program loses its seat", len(lost) > 0)
	c.run.Note("a wait ends", len(refused) > 0)
	c.run.Note("a seat is above the count", len(above) > 0)
	c.run.Note("a booking is uncovered", len(predicted[lease.BookingUncovered]) > 0)
	c.run.Note("nobody is affected", s.ok() && len(predicted) == 0)
	return s.Reply
}

func identities(events []lease.Event) (list []uint64) {
	for _, e := range events {
		list = append(list, uint64(e.Lease.ID)+e.Ticket)
	}
	slices.Sort(list)
	return list
}

func (c previewingCluster) view() (view *lease.View) {
	c.fsm.Read(func(ld *lease.Ledger) { view = fsm.Freeze(ld) })
	return view
}

// heartbeats renews all sessions until that ends no more leases, and returns the events.
func (c previewingCluster) heartbeats() (events []lease.Event) {
	for known := -1; known < len(events); {
		known = len(events)
		events = append(events, c.finishQueueWork()...)
		for _, s := range c.view().Sessions {
			if !s.Closed && s.Leases > 0 {
				events = append(events, c.commit(lease.Renew{Session: lease.SessionRef{ID: s.ID, Digest: s.Digest, Incarnation: s.Incarnation}}).events...)
			}
		}
	}
	return events
}

// overuse returns the features of which held leases use seats although no license provides any.
func (c previewingCluster) overuse(tenant string) map[string]bool {
	over := map[string]bool{}
	c.fsm.Read(func(ld *lease.Ledger) {
		leases, _ := ld.Leases(lease.Filter{Tenant: tenant}, 0, math.MaxInt)
		for _, l := range leases {
			if held := l.State == lease.Active || l.State == lease.Expiring || l.State == lease.Borrowed; held && l.External == nil {
				over[l.Vendor+" "+l.Feature] = true
			}
		}
		for _, p := range ld.Capacities(tenant) {
			if p.Seats != 0 || p.PaidBy != "" { // a seat keeps its old price, even if the new one is unaffordable
				delete(over, p.Vendor+" "+p.Feature)
			}
		}
	})
	return over
}
