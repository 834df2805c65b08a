package lease_test

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// model is a slow, simple reimplementation of the ledger. It uses plain lists and full scans, and has no indexes or cached
// data that could become stale. It shares no code with the Ledger.
type model struct {
	now, fenceUntil lease.Time
	calendar        lease.Date
	floor, high     lease.Token
	licenses        map[string]lease.License // by tenant/id
	pools           []*modelPool
	sessions        map[lease.SessionID]*modelSession
	leases          []*modelLease
	handles         int // number of handles issued so far
}

type modelPool struct {
	tenant, vendor string
	ent            lease.Entitlement   // supplies the pool's feature, version, TTL and sharing rule
	charges        map[string][]int    // the seat numbers of each charge (a group of seats that leases share), by name
	last           map[int]lease.Token // highest fencing token of each seat
	seatNanos      uint64
	// excess has the groups of shared seats that the licenses no longer cover. Groups with higher values are kept first.
	excess map[string]int
}

type modelSession struct {
	ref              lease.SessionRef // ref.Seq is the sequence number of the session's last request
	tenant           string
	who              lease.Principal
	lastResult       *expected // result of the request with the sequence number ref.Seq, or nil if there is none yet
	lastKind         string
	renewed          lease.Time
	rev              uint64
	ttl, grace       time.Duration
	ephemeral, ended bool
	lost             []lease.Lost
	reported         map[lease.ID]bool
}

type modelLease struct {
	lease.Ref
	slot    int // the lease's row in the lease table (the lowest free one), which orders leases that expire together
	handle  int
	session *modelSession
	pool    *modelPool
	charge  string
	count   int
	since   lease.Time
	// replacedUntil is 0 unless another session has taken over this lease's seats. It is then the time at which this lease ends.
	replacedUntil lease.Time
}

// expected is the response that the model predicts.
type expected struct {
	reason   lease.Reason
	granted  []*modelLease
	fresh    []*modelLease // the leases of the granted field that this request created
	lost     []lease.Lost
	released []lease.Lost    // the leases that the command released, each with the reason
	renewed  []lease.Renewed // one heartbeat result per session, with only Reason, News and Leases set
	replayed bool
}

func newModel() *model {
	return &model{licenses: map[string]lease.License{}, sessions: map[lease.SessionID]*modelSession{}}
}

func expectRefusal(r lease.Reason) *expected { return &expected{reason: r} }

func (m *model) apply(index uint64, cmd lease.Command) *expected {
	defer m.moveSeats()
	switch c := cmd.(type) {
	case lease.Checkout:
		return m.checkout(index, c)
	case lease.Renew:
		return m.renew(c)
	case lease.RenewMany:
		return m.renewMany(c)
	case lease.CheckIn:
		return m.checkIn(c)
	case lease.Expire:
		return m.expire(c)
	case lease.ExpireSession:
		return m.expireSession(c)
	case lease.Kill:
		return m.kill(c)
	case lease.InstallLicense:
		return m.install(c)
	case lease.RemoveLicense:
		return m.remove(c)
	case lease.Fence:
		longest := lease.DefaultProfile.Lifespan + lease.DefaultProfile.Grace
		for _, p := range m.pools {
			longest = max(longest, p.ent.Profile.Lifespan+p.ent.Profile.Grace)
		}
		m.fenceUntil = max(m.fenceUntil, m.now.Add(longest))
		m.high = max(m.high, m.floor) + 1<<32
		m.floor = m.high
	}
	return &expected{}
}

// authenticate returns the session if the request may act for it, and a refusal otherwise.
func (m *model) authenticate(ref lease.SessionRef) (*modelSession, *expected) {
	s := m.sessions[ref.ID]
	switch {
	case s == nil:
		return nil, expectRefusal(lease.SessionUnknown)
	case s.ref.Digest != ref.Digest:
		return nil, expectRefusal(lease.Forbidden)
	case s.ended:
		return nil, expectRefusal(lease.SessionUnknown)
	case ref.Incarnation > 0 && ref.Incarnation < s.ref.Incarnation:
		return nil, expectRefusal(lease.Fenced)
	case ref.Incarnation > s.ref.Incarnation:
		s.ref.Incarnation, s.ref.Seq, s.lastResult = ref.Incarnation, 0, nil
	}
	return s, nil
}

// replay returns the response to a duplicate or stale request, or nil if the request is new.
func (m *model) replay(s *modelSession, seq uint64, kind string) *expected {
	switch {
	case seq == 0 || seq > s.ref.Seq:
		return nil
	case seq < s.ref.Seq || s.lastKind != kind:
		return expectRefusal(lease.StaleRequest)
	}
	again := &expected{reason: s.lastResult.reason, replayed: true, released: s.lastResult.released}
	if kind == "check-in" {
		again.lost = s.lastResult.lost
	}
	if again.reason != "" {
		return again
	}
	for _, l := range s.lastResult.granted {
		if m.holds(s, l.Ref) {
			again.granted = append(again.granted, l)
			continue
		}
		lost := lease.Lost{Ref: l.Ref}
		for _, x := range s.lost {
			if x.ID == l.ID {
				lost = x
			}
		}
		again.lost = append(again.lost, lost)
	}
	return again
}

// matchesLastGrant reports whether a retried checkout asks for the same items as the session's last checkout was granted. If a
// granted lease has since been lost, only its feature is compared. If it has been checked in, it is not compared at all.
func (m *model) matchesLastGrant(s *modelSession, items []lease.Item) bool {
	for _, l := range s.lastResult.granted {
		live := m.live(l.Ref) != nil
		lost := slices.ContainsFunc(s.lost, func(x lease.Lost) bool { return x.ID == l.ID })
		requested := slices.ContainsFunc(items, func(it lease.Item) bool {
			fits := it.Count == l.count && versionNumber(it.Version) <= versionNumber(l.pool.ent.Version)
			return it.Feature == l.pool.ent.Feature && (fits || !live)
		})
		if (live || lost) && !requested {
			return false
		}
	}
	return len(items) == len(s.lastResult.granted)
}

func (s *modelSession) storeResult(seq uint64, kind string, e *expected) {
	if seq != 0 {
		s.ref.Seq, s.lastKind, s.lastResult = seq, kind, e
	}
}

func (m *model) live(r lease.Ref) *modelLease {
	for _, l := range m.leases {
		if l.ID == r.ID && (r.Token == 0 || r.Token == l.Token) {
			return l
		}
	}
	return nil
}

// leasesOf lists the leases that a session holds, in the order in which they were granted.
func (m *model) leasesOf(s *modelSession) (out []*modelLease) {
	for _, l := range m.leases {
		if l.session == s && l.replacedUntil == 0 {
			out = append(out, l)
		}
	}
	return out
}

// hasLeases reports whether a session has any lease, including one whose seats another session has taken over.
func (m *model) hasLeases(s *modelSession) bool {
	return slices.ContainsFunc(m.leases, func(l *modelLease) bool { return l.session == s })
}

// holds reports whether r refers to a lease that the session holds.
func (m *model) holds(s *modelSession, r lease.Ref) bool {
	l := m.live(r)
	return l != nil && l.session == s && l.replacedUntil == 0
}

func (m *model) deadline(l *modelLease) lease.Time {
	return l.session.renewed.Add(l.pool.ent.Profile.Lifespan)
}

func (m *model) due(l *modelLease) lease.Time {
	if l.replacedUntil != 0 {
		return l.replacedUntil
	}
	return m.deadline(l).Add(l.pool.ent.Profile.Grace)
}

func (m *model) checkout(index uint64, c lease.Checkout) *expected {
	c.Tenant = cmp.Or(c.Tenant, "default")
	if r := validateCheckout(c); r != "" {
		return expectRefusal(r)
	}
	s := m.sessions[c.Session.ID]
	if s == nil && c.Session.Seq > 1 {
		return expectRefusal(lease.SessionUnknown)
	}
	if s != nil {
		var refused *expected
		if s, refused = m.authenticate(c.Session); refused != nil {
			return refused
		}
		if s.tenant != c.Tenant {
			return expectRefusal(lease.Forbidden)
		}
		if again := m.replay(s, c.Session.Seq, "checkout"); again != nil {
			if again.reason == "" && !m.matchesLastGrant(s, c.Items) {
				return expectRefusal(lease.StaleRequest)
			}
			return again
		}
	}
	wanted, reason := m.plan(s, c)
	for (reason == lease.NoSeats || reason == lease.SessionsExceeded) && m.reclaim(c) {
		wanted, reason = m.plan(s, c)
	}
	if reason != "" {
		e := expectRefusal(reason)
		waits := reason == lease.NoSeats || reason == lease.SessionsExceeded || reason == lease.Overloaded || reason == lease.NotStarted
		if c.Session.Seq != 0 && !(c.Tentative && waits) {
			if s == nil {
				s = m.open(c)
			}
			s.storeResult(c.Session.Seq, "checkout", e)
		}
		return e
	}
	if s == nil {
		s = m.open(c)
	}
	s.renewed = m.now
	s.rev++
	e := &expected{}
	for i, w := range wanted {
		if w.held == nil {
			w.held = m.grant(index, s, w, c.Items[i].Count)
			e.fresh = append(e.fresh, w.held)
		}
		e.granted = append(e.granted, w.held)
	}
	s.storeResult(c.Session.Seq, "checkout", e)
	return e
}

// validateCheckout returns the reason why a checkout can never be granted, or "" if it is valid.
func validateCheckout(c lease.Checkout) lease.Reason {
	p := c.Principal
	for _, s := range []string{c.Tenant, p.User, p.Host, p.IP, p.Display, p.VendorDefined, p.Project, c.InstanceID} {
		if len(s) > 128 {
			return lease.Invalid
		}
	}
	if c.Session.ID.IsZero() || len(c.Items) == 0 || len(c.Items) > 64 {
		return lease.Invalid
	}
	for _, it := range c.Items {
		_, err := strconv.ParseFloat(it.Version, 64)
		switch {
		case it.Feature == "", it.Count < 1, it.Version != "" && err != nil:
			return lease.Invalid
		case it.Count > 1_000_000:
			return lease.TooManyRequested
		}
	}
	return ""
}

func (m *model) open(c lease.Checkout) *modelSession {
	s := &modelSession{
		ref: c.Session, tenant: c.Tenant, who: c.Principal, renewed: m.now, rev: 1, ephemeral: c.Ephemeral,
		ttl: lease.DefaultProfile.Lifespan, grace: lease.DefaultProfile.Grace, reported: map[lease.ID]bool{},
	}
	s.ref.Incarnation, s.ref.Seq = max(1, c.Session.Incarnation), 0
	m.sessions[s.ref.ID] = s
	return s
}

type modelPlan struct {
	pool     *modelPool
	held     *modelLease
	charge   string // names the group of shared seats that the lease joins; empty if the user shares with nobody
	replaces *modelLease
}

func (m *model) plan(s *modelSession, c lease.Checkout) (plans []modelPlan, reason lease.Reason) {
	if m.now < m.fenceUntil {
		return nil, lease.Overloaded
	}
	who := c.Principal
	if s != nil {
		who = s.who
	}
	for _, it := range c.Items {
		w, r := m.planItem(s, c.Tenant, who, it)
		if r != "" {
			return nil, r
		}
		for _, other := range plans {
			if other.pool == w.pool {
				return nil, lease.Invalid
			}
		}
		plans = append(plans, w)
	}
	return plans, ""
}

func (m *model) planItem(s *modelSession, tenant string, who lease.Principal, it lease.Item) (modelPlan, lease.Reason) {
	if s != nil {
		for _, l := range m.leasesOf(s) {
			if l.pool.ent.Feature == it.Feature && versionNumber(l.pool.ent.Version) >= versionNumber(it.Version) {
				if l.count != it.Count {
					return modelPlan{}, lease.Invalid
				}
				return modelPlan{pool: l.pool, held: l}, ""
			}
		}
	}
	var fit []*modelPool
	var early, expired, older bool
	largest := 0
	for _, p := range m.pools {
		if p.tenant != tenant || p.ent.Feature != it.Feature {
			continue
		}
		total, e, x := m.total(p)
		switch {
		case total == 0 && !e && !x: // the pool has no current, future or expired license
		case versionNumber(p.ent.Version) < versionNumber(it.Version):
			older = true
		default:
			early, expired = early || e, expired || x
			if total > 0 {
				fit = append(fit, p)
				largest = max(largest, total)
			}
		}
	}
	switch {
	case len(fit) > 0 && it.Count > largest:
		return modelPlan{}, lease.TooManyRequested
	case len(fit) == 0 && early:
		return modelPlan{}, lease.NotStarted
	case len(fit) == 0 && expired:
		return modelPlan{}, lease.LicenseExpired
	case len(fit) == 0 && older:
		return modelPlan{}, lease.BadVersion
	case len(fit) == 0:
		return modelPlan{}, lease.NoFeature
	}
	slices.SortStableFunc(fit, func(p, q *modelPool) int {
		return cmp.Compare(versionNumber(p.ent.Version), versionNumber(q.ent.Version))
	})
	shared := func(p *modelPool) int {
		charge, _, _ := m.chooseCharge(p, who)
		return min(it.Count, len(p.charges[charge]))
	}
	slices.SortStableFunc(fit, func(p, q *modelPool) int { return shared(q) - shared(p) })
	reason := lease.NoSeats
	for _, p := range fit {
		w, r := m.planIn(p, who, it.Count)
		if r == "" {
			return w, ""
		}
		if r == lease.SessionsExceeded {
			reason = r
		}
	}
	return modelPlan{}, reason
}

func (m *model) planIn(p *modelPool, who lease.Principal, count int) (modelPlan, lease.Reason) {
	charge, replaces, over := m.chooseCharge(p, who)
	if over {
		return modelPlan{}, lease.SessionsExceeded
	}
	w := modelPlan{pool: p, charge: charge, replaces: replaces}
	need := count - min(count, len(p.charges[charge]))
	if _, excess := p.excess[charge]; excess || len(p.charges[charge]) > 0 && !m.mayJoin(p, charge) {
		if replaces != nil {
			return modelPlan{}, lease.NoSeats
		}
		w.charge = p.newCharge(p.shareKey(who))
		need = count
	}
	total, _, _ := m.total(p)
	if need > 0 && p.inUse()+m.heldBack(p)+need > total {
		return modelPlan{}, lease.NoSeats
	}
	return w, ""
}

// heartbeat records a heartbeat. It also increments the session's revision, unless the session has never had a lease.
func (s *modelSession) heartbeat(now lease.Time) {
	s.renewed = now
	if s.rev > 1 {
		s.rev++
	}
}

func (m *model) renewMany(c lease.RenewMany) *expected {
	e := &expected{}
	for _, x := range c.Sessions {
		s, refused := m.authenticate(lease.SessionRef{ID: x.ID, Digest: x.Digest, Incarnation: x.Incarnation})
		if refused != nil {
			e.renewed = append(e.renewed, lease.Renewed{Reason: refused.reason})
			continue
		}
		s.heartbeat(m.now)
		news := m.now < m.fenceUntil || slices.ContainsFunc(s.lost, func(x lease.Lost) bool { return !s.reported[x.ID] })
		e.renewed = append(e.renewed, lease.Renewed{News: news, Leases: len(m.leasesOf(s))})
	}
	return e
}

func (m *model) renew(c lease.Renew) *expected {
	s, refused := m.authenticate(c.Session)
	if refused != nil {
		return refused
	}
	s.heartbeat(m.now)
	e := &expected{granted: m.leasesOf(s)}
	believed := func(id lease.ID) bool {
		return slices.ContainsFunc(c.Held, func(r lease.Ref) bool { return r.ID == id })
	}
	s.lost = slices.DeleteFunc(s.lost, func(x lease.Lost) bool { return s.reported[x.ID] && !believed(x.ID) })
	for _, x := range s.lost {
		s.reported[x.ID] = true
	}
	e.lost = slices.Clone(s.lost)
	for _, h := range c.Held {
		known := slices.ContainsFunc(s.lost, func(x lease.Lost) bool { return x.ID == h.ID })
		if !m.holds(s, h) && !known {
			e.lost = append(e.lost, lease.Lost{Ref: h})
		}
	}
	return e
}

func (m *model) checkIn(c lease.CheckIn) *expected {
	s, refused := m.authenticate(c.Session)
	if refused != nil {
		return refused
	}
	if again := m.replay(s, c.Session.Seq, "check-in"); again != nil {
		return again
	}
	e := &expected{}
	var back []*modelLease
	for _, r := range c.Refs {
		if !m.holds(s, r) {
			e.lost = append(e.lost, lease.Lost{Ref: r})
		} else if l := m.live(r); !slices.Contains(back, l) {
			back = append(back, l)
		}
	}
	if len(c.Refs) == 0 || c.Close {
		back = m.leasesOf(s)
	}
	if len(e.lost) > 0 && len(back) == 0 && !c.Close {
		e = expectRefusal(lease.Fenced)
		s.storeResult(c.Session.Seq, "check-in", e)
		return e
	}
	why := lease.ReleasedNormal
	if c.Reason == lease.ReleasedClientExit {
		why = c.Reason
	}
	for _, l := range back {
		e.released = append(e.released, m.release(l, why))
	}
	s.storeResult(c.Session.Seq, "check-in", e)
	if c.Close && s.ephemeral && !m.hasLeases(s) {
		delete(m.sessions, s.ref.ID)
	}
	s.ended = c.Close
	return e
}

func (m *model) expire(c lease.Expire) *expected {
	l := m.live(lease.Ref{ID: c.ID})
	if l == nil || l.Token != c.Token || l.session.rev != c.Rev && l.replacedUntil == 0 || m.now < m.due(l) {
		return expectRefusal(lease.Fenced)
	}
	return &expected{released: []lease.Lost{m.release(l, lease.ReleasedMissedHeartbeat)}}
}

func (m *model) expireSession(c lease.ExpireSession) *expected {
	s := m.sessions[c.ID]
	if s == nil {
		return expectRefusal(lease.SessionUnknown)
	}
	if s.rev != c.Rev || m.hasLeases(s) || m.now < s.renewed.Add(s.ttl).Add(s.grace) {
		return expectRefusal(lease.Fenced)
	}
	delete(m.sessions, c.ID)
	return &expected{}
}

func (m *model) kill(c lease.Kill) *expected {
	e := &expected{}
	for _, r := range c.Refs {
		if l := m.live(r); l != nil {
			e.released = append(e.released, m.release(l, lease.ReleasedByAdmin))
		}
	}
	return e
}
