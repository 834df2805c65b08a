package plan

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/seatkeeper/seatkeeper/lease"
)

// stock holds the pools of the feature whose seat count is being estimated, oldest version first.
type stock []lease.PoolStatus

func stockOf(feature string, pools []lease.PoolStatus) (s stock, err error) {
	for _, p := range pools {
		if p.Draw.Of == feature {
			return nil, fmt.Errorf("%s is a license token pool or suite and is not checked out directly: plan a feature that uses it, such as %s", feature, p.Feature)
		}
		if p.Feature == feature {
			s = append(s, p)
		}
	}
	if len(s) == 0 {
		return nil, fmt.Errorf("no license has the feature %.40q: run seatkeeper status to list the features", feature)
	}
	return s, nil
}

func (s stock) newest() *lease.PoolStatus { return &s[len(s)-1] }

// shares reports whether a ledger lets the sessions of one user and host share a seat.
func (s stock) shares() bool {
	return s != nil && s.newest().Share.By != 0 && s.newest().Share.MaxSessions > 1
}

// counted returns the number of purchased seats in a pool, or 0 if the pool has unlimited seats.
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

// item returns the checkout item for a request. If the requested version is newer than any licensed version, the
// newest licensed version is used instead.
func (s stock) item(version string, count int) lease.Item {
	if s == nil {
		return lease.Item{}
	}
	if lease.CompareVersions(version, s.newest().Version) > 0 {
		version = s.newest().Version
	}
	return lease.Item{Feature: s.newest().Feature, Version: version, Count: count}
}

// ledger builds a Ledger for a replay, with the given number of seats and licenses that never expire. Seats beyond the
// licensed count are added to the newest version. If there are fewer seats than licensed, the oldest version loses
// seats first. Leases in this Ledger need only one heartbeat a day.
func (s stock) ledger(seats int, policy lease.Policy) (*lease.Ledger, error) {
	var setup []lease.Command
	extra := max(0, seats-s.licensed())
	for i, p := range slices.Backward(s) {
		count := min(seats, counted(&p)+extra)
		seats -= count
		extra = 0
		if count == 0 {
			continue
		}
		id := strconv.Itoa(i)
		p.Terms.Uncounted = false
		p.NamedUsers = false // a replay measures concurrent use, and today's list says nothing about the past
		p.Draw = lease.Draw{}
		setup = append(setup, lease.InstallLicense{License: lease.License{ID: id, Vendor: p.Vendor, Tenant: lease.DefaultTenant,
			Entitlements: []lease.Entitlement{{
				Feature: p.Feature, Version: p.Version, Count: count, Serial: id, Share: p.Share, Terms: p.Terms,
				Overdraft: min(p.LicensedOverdraft, count), Profile: lease.Profile{Lifespan: lease.MaxTTL, Grace: lease.MaxGrace},
			}}}})
	}
	// Drop the policy rules that set TTLs or restrict killing leases, because the records already say when each lease
	// ended.
	policy = withRules(policy, func(k lease.RuleKind) bool { return k != lease.RuleProfile && k != lease.RuleMinKill })
	policy.Tenant = lease.DefaultTenant
	if len(policy.Rules)+len(policy.Groups) > 0 { // an empty policy would only slow the replay down
		setup = append(setup, lease.ApplyPolicy{Policy: policy, Expected: lease.AnyVersion})
	}
	b := lease.NewLedger()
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

// lingering returns a function that computes how long a recorded lease lingered after its check-in. The linger time
// must be subtracted from the recorded duration, because the replay adds linger time again. The function simulates a
// checkout and a check-in, so that the linger rules need not be duplicated here.
func (s stock) lingering(policy lease.Policy) (func(*client) millis, error) {
	if s == nil {
		return func(*client) millis { return 0 }, nil
	}
	s = slices.Clone(s)
	for i := range s {
		s[i].MinCheckout = 0
	}
	b, err := s.ledger(min(s.licensed()+1, lease.MaxCount), withRules(policy, func(k lease.RuleKind) bool { return k == lease.RuleLinger }))
	return func(c *client) (linger millis) {
		session := sessionOf(0)
		b.Apply(1, lease.Checkout{Session: session, Principal: c.Principal, Items: []lease.Item{s.item(c.version, 1)}, Ephemeral: true})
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

// sessionOf returns the simulated session for a request. requestOf converts the session's ID back to the request.
func sessionOf(request int) (s lease.SessionRef) {
	binary.LittleEndian.PutUint64(s.ID[:], uint64(request)+1)
	return s
}

func requestOf(id lease.SessionID) int { return int(binary.LittleEndian.Uint64(id[:]) - 1) }
