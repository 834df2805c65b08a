package fsm_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func (r *trial) entitlement(d *dice, id string, k int) lease.Entitlement {
	e := lease.Entitlement{Serial: fmt.Sprint(id, "/", k), Feature: programNames[d.free(3)], Count: 1 + d.n(4), Version: pick(d, "1", "1", "2", "1.0"), Profile: pick(d, lease.DefaultProfile, lease.DefaultProfile, lease.Profiles["ci"])}
	other := programNames[(slices.Index(programNames, e.Feature)+1+d.n(2))%3]
	third := programNames[3-slices.Index(programNames, e.Feature)-slices.Index(programNames, other)]
	switch d.free(7) {
	case 1, 2: // a suite
		e.Package = lease.Package{Suite: true, Components: []lease.Component{{Feature: other, Count: 1 + d.n(2)}}}
		if d.n(2) == 1 {
			e.Package.Components = append(e.Package.Components, lease.Component{Feature: third, Count: 1, Version: pick(d, "", "1", "2")})
		}
	case 3: // a package
		e.Package = lease.Package{Components: []lease.Component{{Feature: other, Count: 1 + d.n(2)}}}
		if d.n(2) == 1 {
			e.Package.Components = append(e.Package.Components, lease.Component{Feature: third, Count: 1, Version: pick(d, "", "1", "2")})
		}
	case 4: // costs tokens
		e.Draw = lease.Draw{Of: other, Cost: 1 + d.n(2), Per: 1}
		if d.n(3) == 2 {
			e.Count, e.Uncounted = 0, true
		}
	}
	if d.n(3) == 1 {
		e.Share = pick(d, lease.ShareRule{By: lease.MaskUser, MaxSessions: 4}, lease.ShareRule{By: lease.MaskUser | lease.MaskHost, MaxSessions: 2}, lease.ShareRule{By: lease.MaskHost, MaxSessions: 3})
	}
	if d.free(2) == 1 {
		e.BorrowHours = 24
	}
	if d.free(4) == 1 {
		e.LingerMin = time.Minute
	}
	switch d.n(10) { // other terms
	case 1:
		e.Variant = "VENDOR_STRING=x"
	case 2:
		e.Variant = "HOSTID=any VENDOR_STRING=y"
	case 3:
		e.BorrowHours = 0
	case 4:
		e.BorrowHours = 100
	case 5:
		e.LingerMin = 5 * time.Second
	case 6:
		e.MinCheckout = 20 * time.Second
	case 7:
		e.IdleFloor = 5 * time.Minute
	}
	if e.Draw.Of == "" && !e.Package.Suite && e.Count > 0 && d.n(6) == 1 {
		e.Overdraft = 1 + d.n(2)
	}
	const day = 24 * 3600 * 1000
	now := r.f[0].Status().Calendar
	base := launch + (now-launch)/day*day
	switch d.n(8) {
	case 1:
		e.Start = base + day*lease.Date(1+d.n(3))
	case 2:
		e.Expiry = base + day*lease.Date(1+d.n(3))
	case 3:
		e.Expiry = base - day*lease.Date(d.n(3))
		e.GraceDays = d.n(4)
	case 4:
		e.Start, e.Expiry = base+day, base+day*lease.Date(2+d.n(3))
	}
	switch d.n(8) {
	case 1:
		e.Supersedes, e.Issued = []string{pick(d, programNames...)}, launch-day+lease.Date(d.n(4))
	case 2:
		e.Issued = launch - day + lease.Date(d.n(4))
	}
	return e
}

func (r *trial) license(d *dice) lease.Command {
	id, vendor := pick(d, "L1", "L2", "L3", "L4"), pick(d, "v", "v", "v", "w")
	d.wild = d.take(15)
	x := lease.License{ID: id, Vendor: vendor, Tenant: r.tenant(d), Issued: launch - 1000, Text: []byte("text " + id)}
	for k := range 1 + d.n(3) {
		x.Entitlements = append(x.Entitlements, r.entitlement(d, id+vendor+x.Tenant, k))
	}
	return lease.InstallLicense{Licence: x, Replace: d.n(8) != 7}
}

func (r *trial) policy(d *dice) lease.Command {
	p := lease.Policy{Tenant: r.tenant(d), FoldCase: d.n(4) == 1, Groups: []lease.PolicyGroup{
		{Name: "g", Members: pick(d, []string{"ann", "bob"}, []string{"a*"}, []string{"CYD"}, nil), Priority: pick(d, 0, 0, 5, -5)},
		{Name: "hg", Hosts: true, Members: pick(d, []string{"h1"}, []string{"10.0.1.0/24"}), Priority: pick(d, 0, 3)},
	}}
	who := func() lease.Subject {
		return pick(d, lease.Subject{Type: lease.SubjectUser, Name: "ann"}, lease.Subject{Type: lease.SubjectUser, Name: "bob"}, lease.Subject{Type: lease.SubjectGroup, Name: "g"},
			lease.Subject{Type: lease.SubjectHost, Name: "h1"}, lease.Subject{Type: lease.SubjectHostGroup, Name: "hg"}, lease.Subject{Type: lease.SubjectProject, Name: "p"})
	}
	for range d.n(6) {
		x := lease.Rule{Kind: pick(d, lease.RuleReserve, lease.RuleReserve, lease.RuleMax, lease.RuleInclude, lease.RuleExclude, lease.RuleLinger, lease.RuleMinCheckout, lease.RuleProfile,
			lease.RuleIdleTimeout, lease.RuleMinKill, lease.RuleMaxOverdraft, lease.RuleSoftLimit, lease.RuleIncludeBorrow, lease.RuleExcludeBorrow, lease.RuleMaxBorrow, lease.RuleBorrowLow),
			Feature: pick(d, programNames...) + pick(d, "", "", "", "", ":VERSION=1", ":VENDOR=v", ":VENDOR_STRING=x", ":VERSION=2")}
		switch x.Kind {
		case lease.RuleReserve, lease.RuleMax:
			x.Who, x.Seats = who(), 1+d.n(3)
		case lease.RuleInclude, lease.RuleExclude, lease.RuleIncludeBorrow, lease.RuleExcludeBorrow:
			x.Who = who()
		case lease.RuleLinger, lease.RuleMinCheckout, lease.RuleIdleTimeout, lease.RuleMinKill:
			x.Time = time.Duration(1+d.n(30)) * time.Second
		case lease.RuleProfile:
			x.Time, x.Grace = time.Duration(1+d.n(30))*time.Second, time.Duration(d.n(30))*time.Second
		case lease.RuleMaxOverdraft, lease.RuleSoftLimit, lease.RuleBorrowLow:
			x.Seats = d.n(3)
		case lease.RuleMaxBorrow:
			x.Seats = d.n(50)
		}
		p.Rules = append(p.Rules, x)
	}
	return lease.ApplyPolicy{Policy: p, Expected: lease.AnyVersion}
}
