package lease_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/proptest"
	"github.com/seatkeeper/seatkeeper/lease"
)

var sessionCases = []string{
	"Checkout ok", "Checkout ok replayed", "Checkout no_seats", "Checkout no_seats replayed", "Checkout sessions_exceeded",
	"Checkout no_feature", "Checkout version", "Checkout license_expired", "Checkout not_started", "Checkout too_many_requested",
	"Checkout stale_request", "Checkout session_unknown", "Checkout forbidden", "Checkout invalid", "Checkout fenced", "Checkout overloaded",
	"Renew ok", "Renew fenced", "Renew session_unknown", "RenewMany ok", "RenewAt ok", "CheckIn ok", "CheckIn ok replayed", "CheckIn fenced",
	"CheckIn stale_request", "Expire ok", "Expire fenced", "ExpireSession ok", "ExpireSession fenced", "Kill ok",
	"InstallLicense ok", "InstallLicense invalid", "RemoveLicense ok", "preview compared",
}

// A sessionProgram sends random checkouts, heartbeats, check-ins and license changes to the ledger and to the reference
// model in model_test.go, which predicts every response. The simulated clients often send wrong or outdated requests.
type sessionProgram struct {
	*modelRun
	model   *model
	clients []*modelClient
	sent    []lease.Command
	// clockWasWrong is true if the last log entry had a wrong date.
	clockWasWrong bool
}

// A modelClient is what a client remembers between its requests.
type modelClient struct {
	ref  lease.SessionRef
	who  lease.Principal
	held []lease.Ref
}

func runSessionProgram(r *proptest.Run) {
	p := &sessionProgram{modelRun: newModelRun(r), model: newModel()}
	p.model.calendar = startDate
	for n := range 14 {
		who := lease.Principal{User: fmt.Sprint("u", n%3), Host: fmt.Sprint("h", n%10/9)}
		switch n % 7 {
		case 5:
			who.User = "" // a session without a user never shares a seat
		case 6:
			who.Display = ":0"
		}
		p.clients = append(p.clients, &modelClient{ref: session(byte(n + 1)), who: who})
	}
	p.do(p.install("L-1", false))
	p.do(p.install("L-2", false))
	for range r.Steps(1000) {
		if r.OneIn(3) {
			p.passTime(proptest.Pick(r, p.upTo(5*time.Second), 10*time.Second, 40*time.Second, time.Minute))
		}
		if r.OneIn(80) {
			p.passTime(p.upTo(6 * time.Minute))
		}
		if r.OneIn(10) {
			p.expireAll()
		}
		p.do(p.command())
	}
}

// upTo returns a random duration below limit, which need not be a whole number of milliseconds.
func (p *sessionProgram) upTo(limit time.Duration) time.Duration {
	return time.Duration(p.IntN(int(limit/time.Millisecond)))*time.Millisecond + time.Duration(p.IntN(1e6))
}

// passTime advances the time of the ledger and the model by d. Sometimes it gives the ledger a wrong wall clock time for
// one log entry.
func (p *sessionProgram) passTime(d time.Duration) {
	millis := func(t lease.Time) lease.Date { return lease.Date(t / 1e6) }
	before := p.model.now
	p.model.now = before.Add(d)
	wall := startDate + millis(p.model.now)
	p.clockWasWrong = !p.clockWasWrong && d > 0 && p.OneIn(6)
	switch {
	case !p.clockWasWrong:
		p.model.calendar = wall
	case p.OneIn(2): // the wall clock jumps back, and the ledger's date must not follow it
		behind := 1000 * lease.Date(p.IntN(1e7))
		wall = p.model.calendar - behind
		if behind > ms(day) { // a clock that is over a day behind is ignored, and the date advances by the elapsed time
			p.model.calendar += millis(p.model.now) - millis(before)
		}
	default: // the wall clock jumps ahead, but the ledger's date advances only by the elapsed time
		wall += 1000 * lease.Date(1e4+p.IntN(1e7))
		p.model.calendar += millis(p.model.now) - millis(before)
	}
	p.ledger.Advance(p.model.now, wall)
	if p.clockWasWrong {
		p.noteInHistory(fmt.Sprint("the wall clock shows ", wall.Time()))
	}
}

// expireAll applies all expiry commands that are due. Some are first sent with a wrong fencing token or session revision.
func (p *sessionProgram) expireAll() {
	for round := 0; ; round++ {
		due := p.ledger.Due(3)
		if len(due) == 0 {
			break
		}
		proptest.Require(round < 100, "commands stay due although they were applied: %+v", due)
		for _, cmd := range due {
			if expire, ok := cmd.(lease.Expire); ok && p.OneIn(3) {
				p.do(p.falsify(expire))
			}
			p.do(cmd)
		}
	}
	for _, l := range p.model.leases {
		proptest.Require(p.model.due(l) > p.model.now, "no expiry was proposed for lease %d", l.ID)
	}
	for id, s := range p.model.sessions {
		proptest.Require(p.model.hasLeases(s) || s.renewed.Add(s.ttl+s.grace) > p.model.now, "no expiry was proposed for session %d", id[0])
	}
}

func (p *sessionProgram) falsify(cmd lease.Expire) lease.Expire {
	switch p.IntN(3) {
	case 0:
		cmd.Token += lease.Token(p.Between(1, 3))
	case 1:
		cmd.Rev--
	case 2:
		cmd.Rev++
	}
	return cmd
}

func (p *sessionProgram) command() lease.Command {
	if p.OneIn(6) { // sometimes resend an earlier command, usually a recent one
		age := p.IntN(proptest.Pick(p, 1, 3, 40))
		return p.sent[max(0, len(p.sent)-1-age)]
	}
	c := proptest.Pick(p, p.clients...)
	switch x := p.IntN(100); {
	case x < 45:
		return p.checkout(c)
	case x < 48:
		var cmd lease.RenewMany
		for range p.Between(1, 4) {
			ref := p.session(proptest.Pick(p, p.clients...), false)
			cmd.Sessions = append(cmd.Sessions, lease.Heartbeat{ID: ref.ID, Digest: ref.Digest, Incarnation: ref.Incarnation})
		}
		return cmd
	case x < 65:
		return lease.Renew{Session: p.session(c, false), Held: p.refs(c)}
	case x < 82:
		return lease.CheckIn{Session: p.session(c, true), Refs: p.refs(c), Close: p.OneIn(4), Reason: proptest.Pick(p, 0, lease.ReleasedClientExit, lease.ReleasedByAdmin)}
	case x < 87:
		return p.forgedExpiry()
	case x < 90:
		cmd := lease.ExpireSession{ID: c.ref.ID, Rev: uint64(p.IntN(4))}
		if s := p.model.sessions[cmd.ID]; s != nil && p.OneIn(2) {
			cmd.Rev = s.rev
		}
		return cmd
	case x < 93:
		return lease.Kill{Refs: p.refs(c), By: "root"}
	case x < 96:
		return p.install(proptest.Pick(p, "L-1", "L-2", "L-3"), p.OneIn(2))
	case x < 98:
		return lease.RemoveLicense{Tenant: "default", ID: proptest.Pick(p, "L-1", "L-2", "L-3", "L-4")}
	case x < 99 && p.OneIn(4):
		return lease.Fence{}
	}
	return lease.Tick{}
}

// session returns the session reference for a client's next request. The reference is usually valid.
func (p *sessionProgram) session(c *modelClient, numbered bool) lease.SessionRef {
	ref := c.ref
	ref.Seq = 0
	if p.OneIn(7) {
		switch x := p.IntN(6); {
		case x == 0:
			ref.Digest[0]++
		case x == 1:
			ref.Incarnation = 0
		case x == 2 && c.ref.Incarnation > 1:
			ref.Incarnation--
		case x <= 4: // the client process restarts
			c.ref.Incarnation++
			c.ref.Seq = 0
			ref = c.ref
		case c.ref.Seq > 1: // a delayed request arrives with an old sequence number
			ref.Seq = c.ref.Seq - 1
			return ref
		}
	}
	if p.model.sessions[ref.ID] == nil {
		c.ref.Seq = 0
	}
	if numbered && !p.OneIn(4) {
		c.ref.Seq++
		ref.Seq = c.ref.Seq
	}
	return ref
}

func (p *sessionProgram) checkout(c *modelClient) lease.Checkout {
	cmd := lease.Checkout{
		Tenant: proptest.Pick(p, "default", "default", "default", ""), Session: p.session(c, true), Principal: c.who,
		InstanceID: "job", Ephemeral: p.OneIn(10), Tentative: p.OneIn(5),
	}
	if p.OneIn(60) {
		cmd.Tenant = "other"
	}
	if p.OneIn(60) {
		cmd.Principal.Host = strings.Repeat("h", 129)
	}
	for range proptest.Pick(p, 1, 1, 1, 1, 2, 3) {
		item := lease.Item{
			Feature: proptest.Pick(p, "cad", "cad", "cad", "mesh", "mesh", "solver", "late", "none"),
			Version: proptest.Pick(p, "", "", "1", "2", "3"),
			Count:   proptest.Pick(p, 1, 1, 1, 2, 3),
		}
		if p.OneIn(60) {
			item.Count = proptest.Pick(p, 0, -1, 9, lease.MaxCount, lease.MaxCount+1)
		}
		if p.OneIn(60) {
			item.Version = "one"
		}
		cmd.Items = append(cmd.Items, item)
	}
	return cmd
}

// refs randomly returns either nil or references to the leases that a client believes it holds, some of them wrong.
func (p *sessionProgram) refs(c *modelClient) []lease.Ref {
	if !p.OneIn(2) {
		return nil
	}
	refs := slices.Clone(c.held)
	if p.OneIn(3) && len(refs) > 1 {
		refs = refs[:1]
	}
	if p.OneIn(6) {
		refs = append(refs, proptest.Pick(p, p.clients...).held...)
	}
	for i := range refs {
		switch p.IntN(12) {
		case 1:
			refs[i].Token = 0
		case 2:
			refs[i].Token += lease.Token(p.Between(1, 2))
		case 3:
			refs[i].ID ^= 1 << proptest.Pick(p, 0, 24)
		}
	}
	return refs
}

// forgedExpiry returns an Expire command for a live lease. The command comes too early, or has a wrong fencing token or
// session revision.
func (p *sessionProgram) forgedExpiry() lease.Command {
	l := proptest.Pick(p, p.model.leases...)
	if l == nil {
		return lease.Expire{Ref: lease.Ref{ID: 1, Token: 1}}
	}
	cmd := lease.Expire{Ref: l.Ref, Rev: l.session.rev}
	if p.OneIn(2) {
		return p.falsify(cmd)
	}
	return cmd
}

// install returns a command that installs one of three licenses, with random counts, versions and dates.
func (p *sessionProgram) install(id string, replace bool) lease.InstallLicense {
	cad := lease.Entitlement{Feature: "cad", Version: proptest.Pick(p, "1", "1", "3"), Count: p.Between(1, 4), Share: lease.ShareRule{By: lease.MaskUser | lease.MaskHost, MaxSessions: 2}}
	if cad.Version == "3" {
		cad.Share.Total = 2
	}
	cad2 := lease.Entitlement{Feature: "cad", Version: "2.0", Count: 2}
	mesh := lease.Entitlement{Feature: "mesh", Version: "1", Count: p.Between(1, 5), Profile: lease.Profiles["ci"], Share: lease.ShareRule{By: lease.MaskUser, MaxSessions: 1, Total: 2}}
	solver := lease.Entitlement{Feature: "solver", Version: "1", Count: 3, Profile: lease.Profiles["lan"], Expiry: startDate + lease.Date(p.Between(1, 4e7))}
	late := lease.Entitlement{Feature: "late", Version: "1", Count: 2, Profile: lease.Profile{Lifespan: time.Second}, Start: startDate + lease.Date(p.IntN(4e7))}
	l := license(id, map[string][]lease.Entitlement{"L-1": {cad, mesh, late}, "L-2": {cad2, solver}, "L-3": {cad, mesh}}[id]...)
	if p.OneIn(8) {
		l.Entitlements[0].Serial = "the-same-for-all"
	}
	return lease.InstallLicense{License: l, Replace: replace}
}

// shortened usually converts a batch of heartbeats (RenewMany) to the compact form (RenewAt) that a leader would propose.
// It returns other commands unchanged.
func (p *sessionProgram) shortened(cmd lease.Command) lease.Command {
	many, ok := cmd.(lease.RenewMany)
	if !ok || p.OneIn(4) {
		return cmd
	}
	short, ok := p.ledger.Locate(many)
	if !ok {
		return cmd
	}
	named := p.ledger.Named(short)
	proptest.Require(reflect.DeepEqual(named, many), "%+v becomes %+v when it is shortened and expanded again", many, named)
	return short
}

// do applies a command to the ledger and to the model, and compares their responses and pools.
func (p *sessionProgram) do(cmd lease.Command) {
	p.sent = append(p.sent, cmd)
	previewed, comparable := p.preview(cmd)
	if !p.OneIn(2) { // half of the commands start a new log entry, and the others share the previous one
		p.index++
	}
	got, _ := p.apply(p.shortened(cmd))
	want := p.model.apply(p.index, cmd)
	p.compareReply(got, want)
	p.comparePools()

	authenticated := !slices.Contains([]lease.Reason{lease.Forbidden, lease.SessionUnknown, lease.Fenced}, want.reason)
	if comparable && authenticated {
		proptest.Require(previewed == want.reason, "the preview gave %q, but the checkout gave %q", previewed, want.reason)
		p.Note("preview compared", true)
	}
	if !p.OneIn(8) { // one response in eight is lost, so the client does not learn of its leases
		p.remember(got)
	}
}

// preview does a dry run of a checkout and returns the predicted refusal reason. comparable is false if the real checkout
// may differ, because a dry run reclaims no expired leases and ignores sequence numbers.
func (p *sessionProgram) preview(cmd lease.Command) (reason lease.Reason, comparable bool) {
	checkout, ok := cmd.(lease.Checkout)
	if !ok || checkout.Session.Seq != 0 || len(p.ledger.Due(1)) > 0 {
		return "", false
	}
	items, granted := p.ledger.Preview(checkout)
	if i := slices.IndexFunc(items, func(item lease.PreviewItem) bool { return item.Refusal != nil }); i >= 0 {
		reason = items[i].Refusal.Reason
	}
	proptest.Require(granted == (reason == ""), "a preview says %v, but its first refusal is %q", granted, reason)
	return reason, true
}

// remember adds the leases in a response to their clients' lists. Each client keeps only its last eight leases.
func (p *sessionProgram) remember(reply lease.Reply) {
	for _, l := range reply.Leases {
		c := p.clients[l.Session[0]-1]
		if !slices.Contains(c.held, l.Ref) {
			c.held = append(c.held[max(0, len(c.held)-7):], l.Ref)
		}
	}
}

func (p *sessionProgram) compareReply(got lease.Reply, want *expected) {
	proptest.Require(reasonOfReply(got) == want.reason, "the response is %s, but the model expects %s", reasonOrOK(reasonOfReply(got)), reasonOrOK(want.reason))
	proptest.Require(got.Replayed == want.replayed, "Replayed is %v, but the model expects %v", got.Replayed, want.replayed)

	proptest.Require(len(got.Leases) == len(want.granted), "the response has %d leases, but the model expects %d", len(got.Leases), len(want.granted))
	for i, l := range got.Leases {
		m := want.granted[i]
		if slices.Contains(want.fresh, m) && !want.replayed {
			m.ID = l.ID // the model does not predict lease IDs
		}
		remaining := max(0, p.model.deadline(m).Sub(p.model.now))
		sameLease := l.Ref == m.Ref && l.Count == m.count && int(l.Handle) == m.handle && slices.Equal(l.Seats, m.seats())
		sameTime := l.Remaining == remaining && l.Rev == m.session.rev && (l.State == lease.Active) == (remaining > 0)
		proptest.Require(sameLease && sameTime, "the lease is %+v, but the model expects %+v on the seats %v with %v left", l, *m, m.seats(), remaining)
	}

	proptest.Require(len(got.Renewed) == len(want.renewed), "the response has %d heartbeat results, but the model expects %d", len(got.Renewed), len(want.renewed))
	for i, x := range got.Renewed {
		w := want.renewed[i]
		same := x.Reason == w.Reason && x.News == w.News && x.Leases == w.Leases
		proptest.Require(same && (x.Reason == "") == (x.Remaining > 0), "heartbeat %d gives %+v, but the model expects %+v", i, x, w)
	}

	proptest.Require(slices.Equal(got.Lost, want.lost), "the lost leases are %+v, but the model expects %+v", got.Lost, want.lost)
	var released []lease.Lost
	for _, x := range got.Released {
		released = append(released, lease.Lost{Ref: x.Ref, Feature: x.Feature, Reason: x.Reason})
	}
	proptest.Require(slices.Equal(released, want.released), "the released leases are %+v, but the model expects %+v", released, want.released)
}

func (p *sessionProgram) comparePools() {
	type poolName struct{ tenant, feature, version string }
	type counts struct{ total, inUse, expiring int }
	want := map[poolName]counts{}
	for _, pool := range p.model.pools {
		total, early, expired := p.model.total(pool)
		n := counts{total: total, inUse: pool.inUse()}
		for _, l := range p.model.leases {
			if l.pool == pool && p.model.deadline(l) <= p.model.now && l.replacedUntil == 0 {
				n.expiring++
			}
		}
		if n.total > 0 || n.inUse > 0 || early || expired {
			want[poolName{pool.tenant, pool.ent.Feature, pool.ent.Version}] = n
		}
	}
	pools := p.ledger.Pools("")
	proptest.Require(len(pools) == len(want), "%d pools are listed, but the model expects %d", len(pools), len(want))
	for _, got := range pools {
		n := want[poolName{got.Tenant, got.Feature, got.Version}]
		proptest.Require(counts{got.Total, got.InUse, got.Expiring} == n, "a pool is %+v, but the model expects %+v", got, n)
	}
	_, leases := p.ledger.Counts()
	proptest.Require(leases == len(p.model.leases), "there are %d leases, but the model expects %d", leases, len(p.model.leases))
}
