package fsm_test

import (
	"bytes"
	"fmt"
	"io"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// What the people of a mixture ask for, and what their vendors and operators let them have.

const mixtureSessions = 18

func readerOf(data []byte) io.ReadCloser { return io.NopCloser(bytes.NewReader(data)) }

// mixturePerson is who runs a session, and in which tenant.
func mixturePerson(n int) (lease.Principal, string) {
	tenant := "default"
	if n >= mixtureSessions-3 {
		tenant = "lab"
	}
	who := lease.Principal{User: fmt.Sprint("u", n%4), Host: fmt.Sprint("h", n%3/2)}
	switch n % 9 {
	case 4:
		who.Project = "p1"
	case 5:
		who.Display, who.IP = "d1", "10.1.0.7"
	case 7:
		who.User = "U3"
	case 8:
		who.Host = ""
	}
	return who, tenant
}

func (m *mixture) item() lease.Item {
	if m.features != nil {
		return lease.Item{Feature: among(m, m.features...), Count: among(m, 1, 1, 1, 2)}
	}
	var accept lease.Accept
	if m.version >= fsm.AcceptVersion && m.chance(4) {
		accept = among(m, lease.Accept{Keys: "acme"}, lease.Accept{Keys: "acme"}, lease.Accept{Keys: "beta"}, lease.Accept{Variant: "HOSTID=any"})
	}
	return lease.Item{
		Accept:  accept,
		Feature: among(m, "cad", "cad", "cad", "cad", "mesh", "mesh", "mesh", "units", "draft", "draft", "draft", "solver", "paint", "post", "viewer"),
		Version: among(m, "", "", "", "", "", "", "1", "1", "2"), Count: among(m, 1, 1, 1, 1, 2, 3),
	}
}

func (m *mixture) span() time.Duration { return among(m, 0, 0, m.upTo(20)) }

// licence makes one of some files that fit together in changing ways.
func (m *mixture) license(id string) lease.Command {
	share := lease.ShareRule{By: among(m, lease.MaskUser, lease.MaskUser|lease.MaskHost, lease.MaskUser|lease.MaskDisplay), MaxSessions: 1 + m.rnd.IntN(2), Total: among(m, 0, 0, 0, 3)}
	seats := func(name, version string, count int) lease.Entitlement {
		e := lease.Entitlement{Feature: name, Version: version, Count: count, Serial: fmt.Sprint(id, name, version), Profile: lease.Profile{Lifespan: 10 * time.Second, Grace: 5 * time.Second}}
		e.Overdraft, e.Attributes = m.rnd.IntN(3), []string{"SN=" + id}
		if m.chance(6) {
			e.Profile = among(m, lease.Profile{Lifespan: 3 * time.Second}, lease.Profile{Lifespan: 40 * time.Second, Grace: 2 * time.Second})
		}
		if m.chance(10) {
			e.Variant = among(m, "HOSTID=any", "VENDOR_STRING=site A")
		}
		e.EndAtExpiry = m.version >= fsm.AcceptVersion && m.chance(6)
		switch m.rnd.IntN(18) {
		case 15:
			e.MinCheckout = m.upTo(30)
		case 16:
			e.IdleFloor = m.upTo(60)
		case 17:
			e.Expiry = launch + lease.Date(m.whole.Status().Now/1e6) + lease.Date(1+m.rnd.IntN(200_000))
			e.GraceDays = 1
		case 0:
			e.Expiry = launch + lease.Date(m.whole.Status().Now/1e6) + lease.Date(1+m.rnd.IntN(200_000))
		case 1:
			e.Start = launch + lease.Date(m.whole.Status().Now/1e6) + lease.Date(1+m.rnd.IntN(60_000))
		case 2:
			e.LingerMin = m.upTo(10)
		}
		return e
	}
	cad := seats("cad", among(m, "1", "1", "2"), 1+m.rnd.IntN(4))
	cad.Share, cad.BorrowHours = among(m, lease.ShareRule{}, share), among(m, 0, 24)
	mesh := seats("mesh", "1", 1+m.rnd.IntN(4))
	mesh.BorrowHours = 24
	units := seats("units", among(m, "1", "1", "2"), 4+m.rnd.IntN(8))
	draft := seats("draft", "1", 0)
	draft.Uncounted, draft.Overdraft, draft.Draw, draft.BorrowHours = true, 0, lease.Draw{Of: "units", Cost: 1 + m.rnd.IntN(3), Per: 1}, among(m, 0, 24)
	draft.Share = among(m, lease.ShareRule{}, share)
	solver := seats("solver", "1", 3)
	solver.Draw = lease.Draw{Of: "units", Cost: 2, Per: 1}
	studio := seats("studio", among(m, "1", "1", "2"), 1+m.rnd.IntN(3)) // mesh is sold alone too
	studio.Share, studio.BorrowHours = among(m, lease.ShareRule{}, share), among(m, 0, 24)
	studio.Package = lease.Package{Suite: true, Components: []lease.Component{{Feature: "paint", Count: 1}, {Feature: "post", Count: 2}, {Feature: "mesh", Count: 1}}}
	office := seats("office", "1", 1+m.rnd.IntN(2))
	office.Package.Components = []lease.Component{{Feature: "mesh", Count: 1}, {Feature: "units", Count: 3}}
	viewer := seats("viewer", "1", 0)
	viewer.Uncounted, viewer.Overdraft = true, 0
	newer := seats("cad", "2", 2)
	newer.Issued, newer.Supersedes = launch, []string{"cad"}
	if m.chance(4) {
		units.Supersedes, units.Issued = []string{among(m, "units", "studio", "mesh", "draft")}, launch+lease.Date(m.rnd.IntN(3))
	}
	if m.chance(4) { // paid in tokens here, counted there
		mesh.Draw, mesh.Overdraft = lease.Draw{Of: "units", Cost: 1 + m.rnd.IntN(2), Per: 1}, 0
	}
	if m.chance(5) {
		office.Package.Components = append(office.Package.Components, lease.Component{Feature: "cad", Version: "1", Count: 1}, lease.Component{Feature: "cad", Version: "2", Count: 2})
	}
	if m.chance(5) {
		studio.Package.Components = append(studio.Package.Components, lease.Component{Feature: "paint", Version: "3", Count: 3}, lease.Component{Feature: "cad", Count: 1})
	}
	if m.chance(8) {
		units.Count, units.Overdraft, units.Uncounted = 0, 0, true
	}
	if m.chance(10) {
		studio.Count, studio.Overdraft, studio.Uncounted = 0, 0, true
	}
	x := lease.License{ID: id, Vendor: "acme", Tenant: "default", Entitlements: map[string][]lease.Entitlement{
		"acme-1": {cad, units, draft, studio}, "acme-2": {among(m, cad, newer), solver, office, units}, "beta-1": {cad, mesh, viewer}, "lab-1": {cad, mesh, units, draft},
	}[id]}
	if id == "beta-1" {
		x.Vendor = "beta"
	}
	if id == "lab-1" {
		x.Tenant = "lab"
	}
	return lease.InstallLicense{Licence: x, Replace: true}
}

// policy makes rules that overlap.
func (m *mixture) policy() lease.Command {
	p := lease.Policy{Tenant: among(m, "default", "default", "default", "lab"), Groups: []lease.PolicyGroup{
		{Name: "odd", Members: []string{"u1", "u3"}, Priority: m.rnd.IntN(3) - 1}, {Name: "low", Members: []string{"u0", "u1", "u2"}},
	}}
	p.FoldCase = m.chance(3)
	add := func(r lease.Rule) {
		if r.Feature != "" && m.chance(5) {
			r.Feature += among(m, ":VERSION=1", ":VERSION=2", ":VENDOR=acme", ":VENDOR=beta", ":HOSTID=any", ":SN=acme-1", ":SN=acme-2", ":EXPDATE=permanent")
		}
		if r.Vendor = among(m, "", "", "", "acme"); r.Kind == lease.RuleMax {
			r.Per = among(m, lease.Everybody, lease.Everybody, lease.SubjectUser, lease.SubjectHost)
		}
		p.Rules = append(p.Rules, r)
	}
	for range m.rnd.IntN(9) {
		who := among(m, lease.Subject{Type: lease.SubjectGroup, Name: "odd"}, lease.Subject{Type: lease.SubjectGroup, Name: "low"},
			lease.Subject{Type: lease.SubjectUser, Name: fmt.Sprint("u", m.rnd.IntN(4))}, lease.Subject{Type: lease.SubjectHost, Name: "h1"},
			lease.Subject{Type: lease.SubjectProject, Name: "p*"}, lease.Subject{Type: lease.SubjectInternet, Name: "10.1.0.0/16"})
		feature := among(m, "cad", "cad", "mesh", "units", "units", "draft", "studio", "paint", "solver", "office")
		if m.features != nil {
			feature = among(m, m.features...)
		}
		switch m.rnd.IntN(22) {
		case 16:
			add(lease.Rule{Kind: among(m, lease.RuleInclude, lease.RuleExclude), Who: who})
		case 17:
			add(lease.Rule{Kind: lease.RuleLinger, Time: m.upTo(15), Who: among(m, who, lease.Subject{})})
		case 18:
			add(lease.Rule{Kind: lease.RuleMaxBorrow, Feature: feature, Seats: m.rnd.IntN(3), Who: among(m, who, lease.Subject{})})
		case 19:
			add(lease.Rule{Kind: lease.RuleIdleTimeout, Feature: feature, Time: m.upTo(60)})
		case 20:
			add(lease.Rule{Kind: lease.RuleMinKill, Feature: feature, Time: m.upTo(60)})
		case 21:
			add(lease.Rule{Kind: among(m, lease.RuleSoftLimit, lease.RuleBorrowLow), Feature: feature, Seats: m.rnd.IntN(4)})
		case 0:
			add(lease.Rule{Kind: lease.RuleExclude, Feature: feature, Who: who})
		case 1:
			add(lease.Rule{Kind: lease.RuleInclude, Feature: feature, Who: who})
		case 2, 3, 4:
			add(lease.Rule{Kind: lease.RuleMax, Feature: feature, Who: who, Seats: m.rnd.IntN(5)})
		case 5, 6, 7, 8:
			add(lease.Rule{Kind: lease.RuleReserve, Feature: feature, Who: who, Seats: 1 + m.rnd.IntN(3)})
		case 9:
			add(lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: feature, Seats: 1 + m.rnd.IntN(2)})
		case 10, 11:
			add(lease.Rule{Kind: lease.RuleLinger, Feature: feature, Time: m.upTo(15)})
		case 12:
			add(lease.Rule{Kind: lease.RuleProfile, Feature: feature, Who: among(m, who, lease.Subject{}), Time: 5*time.Second + m.upTo(20), Grace: m.span()})
		case 13:
			add(lease.Rule{Kind: lease.RuleMinCheckout, Feature: feature, Time: m.upTo(30)})
		case 14:
			add(lease.Rule{Kind: lease.RuleBorrowLow, Feature: feature, Seats: 1})
		default:
			add(lease.Rule{Kind: among(m, lease.RuleExcludeBorrow, lease.RuleIncludeBorrow), Feature: feature, Who: who})
		}
	}
	return lease.ApplyPolicy{Policy: p, Expected: lease.AnyVersion}
}
