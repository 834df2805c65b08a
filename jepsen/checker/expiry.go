package checker

import (
	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// missed is the release reason of a lease that expired because it was not renewed.
const missed = "missed_heartbeat"

// rounding is the tolerance for millisecond rounding in responses and for the delay between two clock readings.
const rounding = int64(3e6)

// CheckExpiry implements check C10, lease expiry. The cluster must never reclaim a lease before the lease has expired.
//
// The log must show that the TTL plus the grace period passed between a session's last renewal and the expiry of its
// lease. The full period must have passed both in cluster time and in real time. Real time is measured from the renewal
// request to the first response that reflects the expiry. No response may report "missed heartbeat" before the deadline
// that an earlier response gave the client.
//
// If seats are shared, another session of the same share group may replace a lease that is in its grace period.
func CheckExpiry(r *Run) Verdict {
	vb := newVerdictBuilder("C10", "no lease expires early")
	inLog := r.expiryInLog(vb)
	told := r.expiryInResponses(vb)
	return vb.done("%d leases reclaimed in the log, %d reported to clients as lost", inLog, told)
}

// watched is a lease that the expiry check tracks.
type watched struct {
	session     string
	life, grace int64
	group       string // feature and share group; empty if the lease is not shared
}

type renewal struct {
	now   int64
	index uint64
}

func (r *Run) expiryInLog(vb *verdictBuilder) int {
	leases := map[uint64]watched{}
	renewed := map[string]renewal{}
	joined := map[string]bool{} // share groups that get a new lease in the current entry
	n := 0
	validate := func(e *history.Entry, id uint64, renewed map[string]renewal) {
		x, ok := leases[id]
		if !ok {
			return
		}
		delete(leases, id)
		n++
		vb.checked++
		last, term := renewed[x.session], x.life+x.grace
		if joined[x.group] {
			term = x.life
		}
		if e.NowNS < last.now+term {
			vb.violation("entry %d: lease %d is reclaimed %s early in cluster time", e.Index, id, seconds(last.now+term-e.NowNS))
			return
		}
		after, by := r.appliedAfter(last.index), r.appliedBy(e.Index)
		if by-after < term-rounding && !r.clockBroken(after, by) {
			vb.violation("entry %d: lease %d is reclaimed at most %s after its last renewal, but must last %s", e.Index, id, seconds(by-after), seconds(term))
		}
	}
	for _, e := range r.log.Entries {
		// One log entry can both reclaim a lease and renew the session that held the lease. If the renewal's result
		// does not list the lease, the lease may have been reclaimed before the renewal.
		before, shown := map[string]renewal{}, map[uint64]bool{}
		clear(joined)
		renew := func(session string) {
			if _, again := before[session]; !again {
				before[session] = renewed[session]
			}
			renewed[session] = renewal{e.NowNS, e.Index}
		}
		for i := range e.Commands {
			c := &e.Commands[i]
			if c.Result.Reason != "" || e.Stale {
				continue
			}
			switch c.Kind {
			case history.KindCheckout:
				if !c.Result.Replayed {
					renew(c.Session)
				}
				for _, x := range c.Result.Leases {
					shown[x.ID] = true
					if _, known := leases[x.ID]; !known && !c.Result.Replayed {
						grace, group := x.GraceNS, ""
						if p := r.pool(x.Feature, x.Version); p != nil {
							grace = p.GraceNS
							if p.ShareBy != "" {
								group = p.Feature + " " + p.group(c.User, c.Host, c.Session)
								joined[group] = true
							}
						}
						leases[x.ID] = watched{c.Session, x.DeadlineNS - e.NowNS, grace, group}
					}
				}
			case history.KindRenew:
				renew(c.Session)
				for _, x := range c.Result.Leases {
					shown[x.ID] = true
				}
			case history.KindRenewMany:
				for _, x := range c.Renewals {
					if x.Reason == "" {
						renew(x.Session)
					}
				}
			case history.KindExpire:
				validate(e, c.ID, renewed)
			}
		}
		for _, x := range r.log.ended[e.Index] {
			if x.Reason == missed {
				last := renewed
				if _, twice := before[leases[x.ID].session]; twice && !shown[x.ID] {
					last = before
				}
				validate(e, x.ID, last)
			}
			delete(leases, x.ID)
		}
	}
	return n
}

// expiryInResponses checks that no response reports a lease as expired before the deadline that the client was given.
func (r *Run) expiryInResponses(vb *verdictBuilder) int {
	promised := map[uint64]int64{}
	for _, p := range r.Pairs {
		if !p.OK() {
			continue
		}
		for _, x := range leasesIn(p.Done) {
			grace := x.GraceMS
			if pool := r.pool(x.Feature, x.Version); pool != nil && pool.ShareBy != "" {
				grace = 0 // another session may replace the lease during its grace period
			}
			if x.RemainingMS > 0 {
				promised[x.ID] = max(promised[x.ID], p.Invoke.Time+(x.RemainingMS+grace)*1e6)
			}
		}
	}
	n := 0
	for _, p := range r.Pairs {
		if !p.OK() {
			continue
		}
		v, ok := p.Done.Value.(*history.Renew)
		if !ok {
			continue
		}
		for _, x := range v.Lost {
			if x.Reason != missed || promised[x.ID] == 0 {
				continue
			}
			n++
			vb.checked++
			if early := promised[x.ID] - rounding - p.Done.Time; early > 0 && !r.clockBroken(p.Invoke.Time, p.Done.Time) {
				vb.violation("operation %d: lease %d is reported as lost because of a missed heartbeat %s before its deadline", p.Done.Index, x.ID, seconds(early))
			}
		}
	}
	return n
}
