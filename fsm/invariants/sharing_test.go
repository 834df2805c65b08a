package invariants

import (
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

var sharedSeatCases = []string{"Checkout ok", "Checkout sessions_exceeded"}

// sharedSeats gives one user many sessions on several seats, and lets some sessions miss their heartbeats. The seat that the next
// session joins must depend only on the replicated state, before and after an upgrade from the first log version. To check that,
// a second state machine is restored from a snapshot before every log entry.
func sharedSeats(r *run) {
	c := r.newClusterAt(fsm.FirstVersion, 0)
	c.observe = r.noteResult
	lines := []lease.Entitlement{seats("cad", 5), seats("studio", 4)}
	lines[1].Package = lease.Package{Suite: true, Components: []lease.Component{{Feature: "post", Count: 2}}}
	for i := range lines {
		lines[i].Profile = lease.DefaultProfile
		lines[i].Share = lease.ShareRule{By: lease.MaskUser, MaxSessions: 2}
	}
	c.must(install(tenant, "acme", "a", lines...))
	step := func() {
		someone := client{r.IntN(14), tenant, lease.Principal{User: "ann"}}
		var cmd lease.Command = someone.renew()
		if x := r.IntN(8); x < 5 {
			cmd = someone.checkout(lease.Item{Feature: pick(r, "cad", "post"), Count: pick(r, 1, 1, 1, 1, 1, 2)})
		} else if x < 7 {
			cmd = someone.checkIn()
		}
		c.reload()
		c.clock.Wait(r.Seconds(0, 24))
		c.Propose(append(c.fsm.Due(10), cmd)...)
	}
	for range r.Steps(60) {
		step()
	}
	c.reload()
	c.must(fsm.RaiseVersion{Version: r.version})
	for range r.Steps(200) {
		step()
	}
}
