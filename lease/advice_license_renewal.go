package lease

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
)

// This file warns of a renewal that omits a feature, is too small or starts too late. No seat is lost by installing such a
// file, so these warnings guess what the buyer meant.

// follows reports whether a line starts late enough and lasts long enough to renew an old one.
func (l licenseLine) follows(old *Entitlement) bool {
	begins := cmp.Or(l.Start, l.license.issued(l.Entitlement))
	endsLater := l.Expiry == 0 || l.Expiry > old.Expiry
	return old.Expiry != 0 && endsLater && begins >= old.Expiry-RenewalOverlapDays*msPerDay
}

// renewedEntries yields the installed entitlements that the license is meant to renew. Fewer seats that start early count as a
// renewal in the ledger too, but are probably a top-up. Another edition or product of a feature is meant as its renewal only if
// it starts when the feature expires, or replaces its license.
func (p *preview) renewedEntries() iter.Seq[licenseLine] {
	x := p.license
	byFeature := map[string][]*Entitlement{}
	for i := range x.Entitlements {
		e := &x.Entitlements[i]
		e.eachLine(func(line *Entitlement, _ string) {
			if name := strings.ToLower(line.Feature); len(byFeature[name]) < maxWarningsOfAKind {
				byFeature[name] = append(byFeature[name], e)
			}
		})
	}
	return func(yield func(licenseLine) bool) {
		for _, other := range p.before.licenses {
			for i := range other.Entitlements {
				old := &other.Entitlements[i]
				if other.Vendor != x.Vendor || old.StandingAt(p.before.Calendar) == Expired {
					continue
				}
				renews := func(e *Entitlement) bool {
					onTime := e.Start >= old.Expiry-msPerDay && e.Start <= old.GraceEnd()+msPerDay
					whole := e.Feature == old.Feature && e.Variant == old.Variant && e.Count >= old.Count
					soon := e.Start <= old.Expiry+RenewalOverlapDays*msPerDay
					return (onTime || soon && (whole || other.ID == x.ID)) && licenseLine{x, e}.follows(old)
				}
				found := false
				old.eachLine(func(line *Entitlement, _ string) {
					found = found || slices.ContainsFunc(byFeature[strings.ToLower(line.Feature)], renews)
				})
				if found && !yield(licenseLine{other, old}) {
					return
				}
			}
		}
	}
}

// renewedDates returns when the seats expire that the license is meant to renew, and when their grace days end.
func (p *preview) renewedDates() (expiries, ends map[Date]bool) {
	expiries, ends = map[Date]bool{}, map[Date]bool{}
	for old := range p.renewedEntries() {
		expiries[old.Expiry], ends[old.GraceEnd()] = true, true
	}
	return expiries, ends
}

// families returns the products for which a license has seats.
func (x *License) families() map[familyKey]bool {
	families := map[familyKey]bool{}
	x.eachLine(func(line *Entitlement, _ string) {
		k := x.poolKey(line)
		families[k.family()] = true
	})
	return families
}

// omittedEditions returns the seats of the vendor that expire without a renewal, on the same date as seats that the license is
// meant to renew. An omitted suite stands for its components. Products that the license has or supersedes get other warnings.
func (p *preview) omittedEditions(dates map[Date]bool) map[editionKey]End {
	x := p.license
	names := map[string]bool{}
	for _, other := range p.after.licenses {
		for i := range other.Entitlements {
			if e := &other.Entitlements[i]; other.Vendor == x.Vendor && dates[e.Expiry] {
				names[e.Feature] = true
			}
		}
	}
	if len(names) == 0 {
		return nil
	}
	provided := x.families()
	superseded := x.supersededNames()
	q := p.narrowedTo(names)
	ld := q.count(&q.after, p.after.Calendar)
	omitted := map[editionKey]End{}
	for _, i := range ld.poolsOf(x.Tenant) {
		pool := ld.pools.At(i)
		k := pool.family()
		suite := familyKey{editionKey: editionKey{k.tenant, k.vendor, k.payer, k.variant, true}}
		if pool.Vendor != x.Vendor || provided[k] || superseded[k.feature] || k.paidBySuite && !provided[suite] {
			continue
		}
		for _, end := range ld.poolIndex.states[i].ends {
			if known := omitted[k.editionKey]; dates[end.At] && end.At >= known.At {
				if end.At == known.At {
					end.Seats += known.Seats
				}
				omitted[k.editionKey] = end
			}
		}
	}
	return omitted
}

func (x *License) supersededNames() map[string]bool {
	names := map[string]bool{}
	for i := range x.Entitlements {
		for _, name := range x.Entitlements[i].Supersedes {
			names[name] = true
		}
	}
	return names
}

// omissionWarnings names the omitted seats, with one warning for each date.
func omissionWarnings(omitted map[editionKey]End) (list []string) {
	byDate := map[string][]string{} // by the text of the date, which sorts like the date
	for k, end := range omitted {
		date := calendarDate{end.At - 1, end.Zone}.String()
		name := k.name()
		if end.Seats < MaxSeats {
			name += fmt.Sprintf(" (%d)", end.Seats)
		}
		byDate[date] = append(byDate[date], name)
	}
	for _, date := range slices.Sorted(maps.Keys(byDate)) {
		slices.Sort(byDate[date])
		list = append(list, fmt.Sprintf("this file does not renew the seats of %s that expire on %s%s", nameList(byDate[date]), date, checkTheOrder))
	}
	return firstWarnings(list, "this file also omits seats that expire on %s", "other date")
}

// firstLines returns the line that starts first, for each edition of which the license has separate seats.
func (x *License) firstLines() map[editionKey]Entitlement {
	lines := map[editionKey]Entitlement{}
	x.eachLine(func(line *Entitlement, _ string) {
		k := x.poolKey(line)
		if first, known := lines[k.edition()]; line.Draw.Of == "" && (!known || line.Start < first.Start) {
			lines[k.edition()] = *line
		}
	})
	return lines
}

// renewalFault describes how the license, whose first line for an edition is given, fails to renew its expiring seats. The text
// is empty for a complete renewal, and for a top-up. The date is when the seats are missing, or 0 if none are.
func (c *seatCalendar) renewalFault(k editionKey, first *Entitlement, periods periods) (string, Date) {
	today := periods[0]
	was, now := today.without[k], today.with[k]
	if renewed := was.inGrace - now.inGrace; renewed > 0 {
		if now.inGrace == 0 {
			return "", 0
		}
		return fmt.Sprintf("this file renews %d of the %s of %s that are in their grace days, and does not add to them; the total becomes %d",
			renewed, Plural(was.inGrace, c.unit(k)), k.name(), now.separate()), 0
	}

	var last End // the last seats that expire before the license starts
	renews := false
	for _, at := range slices.Sorted(maps.Keys(was.unrenewed)) {
		end := was.unrenewed[at]
		gone := max(at, end.GraceEnd)
		inferred := now.unrenewed[at].Seats < end.Seats
		renews = renews || inferred
		if at <= first.Start {
			last = end
		}
		if gone < first.Start || !inferred && !c.renewed[at] {
			continue
		}
		expiring := periods.on(at - 1).without[k]
		without, with := periods.on(gone).without[k], periods.on(gone).with[k]
		lastDay := calendarDate{at - 1, end.Zone}
		if with.Named > without.Named && with.Seats-with.Named < expiring.Seats-expiring.Named && !with.Uncounted {
			return fmt.Sprintf("this file renews the floating seats of %s that expire on %s with named seats%s", k.name(), lastDay, checkTheOrder), gone
		}
		if missing := end.Seats - (with.separate() - without.separate()); missing > 0 && c.renewed[at] && !periods.on(gone).cutShort && with.separate() < MaxSeats {
			seats := end.Seats
			if i := slices.IndexFunc(expiring.Ends, func(e End) bool { return e.At == at }); i >= 0 {
				seats = max(seats, expiring.Ends[i].Seats)
			}
			return fmt.Sprintf("with this file, the renewal covers only %d of the %s %ss of %s that expire on %s%s",
				max(0, seats-missing), countText(seats), c.unit(k), k.name(), lastDay, checkTheOrder), gone
		}
	}

	// If other seats remain, only the same count suggests a renewal rather than a top-up.
	gone := max(last.At, last.GraceEnd)
	others := periods.on(max(gone, first.Start)).without[k]
	if renews || first.Start <= today.at || last.Seats == 0 || others.separate() > 0 && first.Count != last.Seats {
		return "", 0
	}
	seats := c.seatsText(k, last.Seats, "") + " of " + k.name()
	if gone < first.Start {
		return fmt.Sprintf("this file starts too late to renew %s, which are missing from %s until it starts on %s%s",
			seats, calendarDate{gone, last.Zone}, first.startText(), checkTheOrder), gone
	}
	if n := len(was.Versions); n > 0 && CompareVersions(first.Version, was.Versions[n-1]) < 0 {
		return fmt.Sprintf("this file does not renew %s that expire on %s, because it has the lower version %s%s",
			seats, calendarDate{last.At - 1, last.Zone}, first.Version, checkTheOrder), gone
	}
	return "", 0
}
