package lease

import (
	"cmp"
	"fmt"
	"slices"
)

// This file warns a vendor of what a new license does to the files that the customer already has.

// SigningWarnings returns the warnings of a cluster that has only the earlier files, and names the seats that the license adds
// to although it may be meant to renew them.
func (x *License) SigningWarnings(earlier []*License, now Date) (list []string) {
	ld := NewLedger()
	ld.Header.LogVersion = LatestLogVersion
	ld.Header.Calendar = now
	ld.chooseMechanisms()
	byDate := func(a, b *License) int { return cmp.Compare(a.Issued, b.Issued) }
	for _, old := range slices.SortedStableFunc(slices.Values(earlier), byDate) {
		if r := ld.installLicense(InstallLicense{License: *old, Replace: true}).Refusal; r != nil {
			list = append(list, fmt.Sprintf("the earlier license %s was not compared, because a cluster with the others refuses it: %s", old.ID, r.Message))
		}
	}
	v := ld.Freeze()
	if _, _, r := v.TryLicense(*x); r != nil {
		list = append(list, "a cluster with the earlier files refuses this one: "+r.Message)
	}
	return slices.Concat(list, v.InstallWarnings(x), v.overlapWarnings(x))
}

// overlapWarnings names the installed seats that stay valid beside additional seats of the license that expire later.
func (v *View) overlapWarnings(x *License) (list []string) {
	first := map[[2]string]*Entitlement{}
	added := map[[2]string]int{}
	for i := range x.Entitlements {
		e := &x.Entitlements[i]
		k := [2]string{e.Feature, e.Variant}
		if first[k] == nil || e.Start < first[k].Start {
			first[k] = e
			added[k] = 0
		}
		if e.Start == first[k].Start {
			added[k] += e.Count
		}
	}
	licenses, standings := v.LicensesOf(x.Tenant)
	for n, other := range licenses {
		for i := range other.Entitlements {
			old := &other.Entitlements[i]
			k := [2]string{old.Feature, old.Variant}
			if e := first[k]; e != nil && other.Vendor == x.Vendor && standings[n][i] == Valid && (other.ID == x.ID || old.Expiry != 0 && e.Start >= old.Expiry-msPerDay) {
				added[k] -= old.Count
			}
		}
	}
	superseded := x.supersededNames()
	for n, other := range licenses {
		if other.Vendor != x.Vendor || other.ID == x.ID {
			continue
		}
		var names []string
		var end calendarDate
		for i := range other.Entitlements {
			old := &other.Entitlements[i]
			k := [2]string{old.Feature, old.Variant}
			e := first[k]
			if added[k] <= 0 || standings[n][i] != Valid || superseded[old.Feature] || old.Uncounted || old.Draw.Of != "" {
				continue
			}
			endsLater := e.Expiry == 0 || e.Expiry > old.Expiry
			if endsLater && max(e.Start, v.t.Calendar) < old.Expiry-msPerDay {
				names = append(names, editionKey{feature: old.Feature, variant: old.Variant}.name())
				if old.Expiry > end.at {
					end = calendarDate{old.Expiry - 1, old.Zone}
				}
			}
		}
		if len(names) > 0 {
			list = append(list, fmt.Sprintf("this file adds to the seats of %s in license %s, so the customer can use both until %s; "+
				"to renew them instead, keep that license ID, or start on the day after they expire", nameList(names), other.ID, end))
		}
	}
	return firstWarnings(list, "this file also adds to the seats of %s", "other license")
}
