package rpctest

import (
	"cmp"
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// This file has the licenses and policies of the workstation test, and what they allow according to the manual.

type lingerSource string

const (
	noLinger        lingerSource = ""
	lingerByLicense lingerSource = "license"
	lingerByPolicy  lingerSource = "policy"
)

const (
	plenty = 10_000
	// lingerTime exceeds leaseTime, so a check-in frees a seat later than its expiry would.
	lingerTime = 90 * time.Second
)

// terms limit the use of firstFeature. The zero value has seats for everyone. Only the first tenant has a linger time and a cap.
type terms struct {
	seats  int // of each tenant
	linger lingerSource
	capped lease.Subject // may have one seat
}

func (t terms) String() string {
	return fmt.Sprintf("seats: %d; linger set by: %q; cap of one seat for: %q", t.count(), t.linger, t.capped.Name)
}

func (t terms) count() int { return cmp.Or(t.seats, plenty) }

func (t terms) isScarce() bool { return t.seats > 0 || t.capped.Name != "" }

func (t terms) lingers(tenant string) bool { return t.linger != noLinger && tenant == tenants[0] }

func (t terms) caps(c charge) bool {
	name := c.user
	if t.capped.Type == lease.SubjectProject {
		name = c.project
	}
	return t.capped.Name != "" && name == t.capped.Name && c.tenant == tenants[0]
}

// isFull reports whether the given leases leave no seat for a job.
func (t terms) isFull(wants charge, taken []record) bool {
	free := t.count()
	for _, r := range taken {
		if r.sharesPool(wants) {
			free--
		}
	}
	return free <= 0
}

// isAtCap reports whether the given leases fill a job's cap.
func (t terms) isAtCap(wants charge, taken []record) bool {
	for _, r := range taken {
		if r.sharesPool(wants) && t.caps(wants) && t.caps(r.charge) {
			return true
		}
	}
	return false
}

// install gives a tenant its license and its policy.
func (t terms) install(s *site, tenant string) {
	sell := func(feature string, count int) lease.Entitlement {
		return lease.Entitlement{Feature: feature, Version: "1.0", Count: count, Serial: tenant + feature, Profile: profile,
			Terms: lease.Terms{BorrowHours: 24}}
	}
	first := sell(firstFeature, t.count())

	var rules []lease.Rule
	if t.lingers(tenant) {
		if t.linger == lingerByLicense {
			first.LingerMin = lingerTime
		} else {
			rules = append(rules, lease.Rule{Kind: lease.RuleLinger, Feature: firstFeature, Time: lingerTime})
		}
	}
	if t.capped.Name != "" && tenant == tenants[0] {
		rules = append(rules, lease.Rule{Kind: lease.RuleMax, Feature: firstFeature, Who: t.capped, Seats: 1})
	}

	s.administer(lease.InstallLicense{License: lease.License{ID: tenant, Vendor: "acme", Tenant: tenant,
		Entitlements: []lease.Entitlement{first, sell(secondFeature, plenty)}}})
	if len(rules) > 0 {
		s.administer(lease.ApplyPolicy{Expected: lease.AnyVersion, Policy: lease.Policy{Tenant: tenant, Rules: rules}})
	}
}
