package client

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

// This file decides which line of the machine licenses a seat uses.

func (l machineLine) trial() bool { return license.IsTrial(l.file, l.Entitlement) }

func (l machineLine) ends() lease.Date { return cmp.Or(l.Expiry, math.MaxInt64) }

// laterThan compares the issue dates of two lines. Of two lines from one day, the one that lasts longer is the later one.
func (l machineLine) laterThan(other machineLine) bool {
	return cmp.Or(cmp.Compare(l.file.Issued, other.file.Issued), cmp.Compare(l.ends(), other.ends())) > 0
}

// replaces reports whether a line is from a later file with the same license ID as that of another line of its vendor.
func (l machineLine) replaces(old machineLine) bool {
	return l.file.ID == old.file.ID && l.laterThan(old) && !bytes.Equal(l.file.Text, old.file.Text)
}

// followsTrial reports whether a line may take over when a trial ends. A short paid term looks like another trial.
func (l machineLine) followsTrial(old machineLine) bool {
	return old.trial() && l.file.Vendor == old.file.Vendor && l.laterThan(old)
}

// inOrder returns the lines that are not replaced, in the order in which a new seat tries them. Trials of a later version
// than a paid one come last, and replace nothing. A line that ends together with a paid one of its license is an upgrade.
func inOrder(lines []machineLine, now lease.Date) []machineLine {
	type term struct {
		id  string
		end lease.Date
	}
	paid := map[term]bool{}
	oldestPaid := ""
	for _, l := range lines {
		if l.trial() {
			continue
		}
		paid[term{l.file.ID, l.Expiry}] = true
		if oldestPaid == "" || lease.CompareVersions(l.Version, oldestPaid) < 0 {
			oldestPaid = l.Version
		}
	}
	var first, last []machineLine
	for _, l := range lines {
		if !paid[term{l.file.ID, l.Expiry}] && oldestPaid != "" && lease.CompareVersions(l.Version, oldestPaid) > 0 {
			last = append(last, l)
		} else {
			first = append(first, l)
		}
	}
	return slices.Concat(sortLikePools(withoutReplaced(first), now), sortLikePools(withoutReplaced(last), now))
}

// forRunning narrows lines that are in order to those to which a seat can move from its own. A seat keeps its edition, and
// never gets a lower version, unless its file was replaced or it is on a trial.
func forRunning(lines []machineLine, own machineLine) []machineLine {
	var purchases, same, replacing []machineLine
	for _, l := range lines {
		switch {
		case l.file.Vendor != own.file.Vendor:
		case own.trial() && !l.trial() && l.file.Issued >= own.file.Issued:
			purchases = append(purchases, l)
		case l.Variant == own.Variant && lease.CompareVersions(l.Version, own.Version) >= 0:
			same = append(same, l)
		case l.replaces(own), l.followsTrial(own):
			replacing = append(replacing, l)
		}
	}
	return slices.Concat(purchases, same, replacing)
}

// withoutReplaced removes the lines of files that a later file with the same license ID replaces.
func withoutReplaced(lines []machineLine) []machineLine {
	latest := map[[2]string]machineLine{}
	id := func(l machineLine) [2]string { return [2]string{l.file.Vendor, l.file.ID} }
	for _, l := range lines {
		if known, found := latest[id(l)]; !found || l.laterThan(known) {
			latest[id(l)] = l
		}
	}
	return slices.DeleteFunc(lines, func(l machineLine) bool { return latest[id(l)].replaces(l) })
}

// sortLikePools sorts lines in the order in which a cluster takes their pools. Within an edition and version, the line that
// expires last comes first. Unlike on a cluster, the latest file comes first, because no other user needs the better seat.
// Lines in their grace days come after all others, so that a renewal takes over. A purchase comes before a trial of the same day.
func sortLikePools(lines []machineLine, now lease.Date) []machineLine {
	slices.SortStableFunc(lines, func(x, y machineLine) int {
		return cmp.Or(cmp.Compare(x.file.ID, y.file.ID), bytes.Compare(x.file.Text, y.file.Text))
	})
	trial := map[bool]int{true: 1}
	type rank struct{ counted, entry, first int }
	ranks := map[[2]string]rank{}
	listed := map[[2]string][]string{} // the editions of each file and version
	for i, l := range lines {
		in, edition := [2]string{l.name, l.Version}, [2]string{l.Version, l.Variant}
		if !slices.Contains(listed[in], l.Variant) {
			listed[in] = append(listed[in], l.Variant)
		}
		r := cmp.Or(ranks[edition], rank{counted: 1, first: i + 1})
		r.entry = max(r.entry, slices.Index(listed[in], l.Variant))
		if l.Uncounted {
			r.counted = 0
		}
		ranks[edition] = r
	}
	slices.SortStableFunc(lines, func(x, y machineLine) int {
		rx, ry := ranks[[2]string{x.Version, x.Variant}], ranks[[2]string{y.Version, y.Variant}]
		return cmp.Or(
			cmp.Compare(x.StandingAt(now), y.StandingAt(now)),
			cmp.Compare(y.file.Issued, x.file.Issued),
			trial[x.trial()]-trial[y.trial()],
			lease.CompareVersions(x.Version, y.Version),
			cmp.Compare(rx.counted, ry.counted),
			cmp.Compare(rx.entry, ry.entry),
			cmp.Compare(rx.first, ry.first),
			cmp.Compare(y.ends(), x.ends()))
	})
	return lines
}
