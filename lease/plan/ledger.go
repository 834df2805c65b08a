package plan

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/seatkeeper/seatkeeper/lease"
)

// stock is the pools of the planned feature, oldest version first.
type stock []lease.PoolStatus

func stockOf(feature string, pools []lease.PoolStatus) (s stock, err error) {
	for _, p := range pools {
		if p.Draw.Of == feature {
			return nil, fmt.Errorf("%s pays for other features and has no demand of its own: plan one of those, such as %s", feature, p.Feature)
		}
		if p.Feature == feature {
			s = append(s, p)
		}
	}
	if len(s) == 0 {
		return nil, fmt.Errorf("no licence has the feature %.40q: seatkeeper status lists the features", feature)
	}
	return s, nil
}

func (s stock) newest() *lease.PoolStatus { return &s[len(s)-1] }

// counted is the seats of a pool that somebody has bought.
func counted(p *lease.PoolStatus) int {
	if p.Uncounted {
		return 0
	}
	return p.Total
}

func (s stock) licensed() (seats int) {
	for i := range s {
		seats += counted(&s[i])
	}
	return seats
}

// item is what a request asks of the stock. A version that is no longer licensed counts as the newest.
func (s stock) item(version string, count int) lease.Item {
	if lease.CompareVersions(version, s.newest().Version) > 0 {
		version = s.newest().Version
	}
	return lease.Item{Feature: s.newest().Feature, Version: version, Count: count}
}

// ledger makes a Book with so many seats, which never expire. Seats are added to the newest version
// and taken from the oldest. Its leases need one heartbeat a day.
func (s stock) ledger(seats int, policy lease.Policy) (*lease.Book, error) {
	var setup []lease.Command
	extra := max(0, seats-s.licensed())
	for i, p := range slices.Backward(s) {
		count := min(seats, counted(&p)+extra)
		if seats, extra = seats-count, 0; count == 0 {
			continue
		}
		id := strconv.Itoa(i)
		p.Uncounted, p.Draw = false, lease.Draw{}
		setup = append(setup, lease.InstallLicence{Licence: lease.Licence{ID: id, Vendor: p.Vendor, Tenant: lease.DefaultTenant,
			Entitlements: []lease.Entitlement{{
				Feature: p.Feature, Version: p.Version, Count: count, Serial: id, Share: p.Share, Terms: p.Terms,
				Overdraft: min(p.LicensedOverdraft, count), Profile: lease.Profile{Lifespan: lease.MaxLifespan, Grace: lease.MaxGrace},
			}}}})
	}
	// The records say when each lease was lost or taken back.
	policy = withRules(policy, func(k lease.RuleKind) bool { return k != lease.RuleProfile && k != lease.RuleMinKill })
	policy.Tenant = lease.DefaultTenant
	if len(policy.Rules)+len(policy.Groups) > 0 { // an empty one would cost time for nothing
		setup = append(setup, lease.ApplyPolicy{Policy: policy, Expected: lease.AnyVersion})
	}
	b := lease.NewBook()
	for _, cmd := range setup {
		if refusal := b.Apply(1, cmd).Refusal; refusal != nil {
			return nil, errors.New(refusal.Message)
		}
	}
	return b, nil
}

func withRules(p lease.Policy, keep func(lease.RuleKind) bool) lease.Policy {
	p.Rules = slices.DeleteFunc(slices.Clone(p.Rules), func(r lease.Rule) bool { return !keep(r.Kind) })
	return p
}

// lingering returns a function that says how much of a record came after its check-in, which a replay
// adds again by its own policy. It lets a ledger judge, so that the rules stay in one place.
func (s stock) lingering(policy lease.Policy) (func(*lease.UsageRecord) millis, error) {
	s = slices.Clone(s)
	for i := range s {
		s[i].MinCheckout = 0
	}
	b, err := s.ledger(min(s.licensed()+1, lease.MaxCount), withRules(policy, func(k lease.RuleKind) bool { return k == lease.RuleLinger }))
	return func(u *lease.UsageRecord) (linger millis) {
		if u.Reason != lease.ReleasedLingerOver {
			return 0
		}
		session := sessionOf(0)
		b.Apply(1, lease.Checkout{Session: session, Principal: u.Principal, Items: []lease.Item{s.item(u.Version, 1)}, Ephemeral: true})
		b.Apply(1, lease.CheckIn{Session: session})
		if left, _ := b.Leases(lease.Filter{Session: session.ID}, 0, 1); len(left) > 0 {
			linger = millis(left[0].Remaining.Milliseconds())
			b.Apply(1, lease.Kill{Refs: []lease.Ref{left[0].Ref}})
		}
		b.Apply(1, lease.CheckIn{Session: session, Close: true})
		b.TakeEvents()
		return linger
	}, err
}

// sessionOf names the session of a request, and requestOf the request of a session.
func sessionOf(request int) (s lease.SessionRef) {
	binary.LittleEndian.PutUint64(s.ID[:], uint64(request)+1)
	return s
}

func requestOf(id lease.SessionID) int { return int(binary.LittleEndian.Uint64(id[:]) - 1) }
