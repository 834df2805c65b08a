package invariants

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/seatkeeper/seatkeeper/fsm/internal/generator"
	"github.com/seatkeeper/seatkeeper/lease"
)

// A product is a feature of one vendor in one tenant, in any variant and version.
type product struct{ tenant, vendor, feature string }

// A family is one variant (edition) of a vendor's feature in one tenant. Its seats can never be used in place of another
// family's.
type family struct {
	product
	variant string
}

// acme identifies a feature of the vendor "acme" in the default tenant, without a variant. Most property tests use such features.
func acme(feature string) family { return family{product: product{tenant, "acme", feature}} }

// A configuration is the licenses and policy rules that a cluster has accepted.
type configuration struct {
	licenses map[[2]string]*licenseFile // by tenant and id
	// finals lists the license files that have the Final flag. Such a file stays in effect even after it is replaced or removed.
	finals []*licenseFile
	rules  map[string][]lease.Rule // by tenant
}

// A licenseFile is an installed license. It does not change.
type licenseFile struct {
	lease.License
	document string
	// keys lists the IDs of the keys that have signed the license document.
	keys  []string
	lines []line
}

// A line is a license entry that provides seats of one feature.
type line struct {
	lease.Entitlement
	file *licenseFile
	// entry is the name by which a later license can supersede this license entry: the name of its package if it has one, and
	// otherwise that of its feature.
	entry string
}

func newConfiguration() configuration {
	return configuration{licenses: map[[2]string]*licenseFile{}, rules: map[string][]lease.Rule{}}
}

func (c *configuration) clone() configuration {
	return configuration{maps.Clone(c.licenses), slices.Clone(c.finals), maps.Clone(c.rules)}
}

func (c *configuration) install(x lease.License) {
	id := [2]string{x.Tenant, x.ID}
	document, key := generator.Signature(x)
	file := &licenseFile{License: x, document: document}
	if old := c.licenses[id]; old != nil && old.document == document {
		file.keys = slices.Clone(old.keys)
	}
	if key != "" && !slices.Contains(file.keys, key) {
		file.keys = append(file.keys, key)
	}
	for _, e := range x.Entitlements {
		e.Issued = cmp.Or(e.Issued, x.Issued)
		for _, part := range expand(e) {
			file.lines = append(file.lines, line{part, file, e.Feature})
		}
	}
	c.licenses[id] = file
	if x.Revoked {
		delete(c.licenses, id)
	}
	if x.Final {
		c.finals = append(c.finals, file)
	}
}

// expand returns one entry for each feature that a license entry provides. The components of a suite use the suite's seats.
func expand(e lease.Entitlement) (lines []lease.Entitlement) {
	if len(e.Package.Components) == 0 || e.Package.Suite {
		lines = append(lines, e)
	}
	for _, component := range e.Package.Components {
		line := e
		line.Feature, line.Count, line.Overdraft = component.Feature, e.Count*component.Count, e.Overdraft*component.Count
		if e.Package.Suite {
			line.Draw = lease.Draw{Of: e.Feature, Cost: 1, Per: 1, Suite: true}
		}
		lines = append(lines, line)
	}
	return lines
}

// withdrawn reports whether the license x can never be installed again, because a license file with the Final flag has replaced
// it.
func (c *configuration) withdrawn(x lease.License) bool {
	document, _ := generator.Signature(x)
	return slices.ContainsFunc(c.finals, func(final *licenseFile) bool {
		replaces := x.Issued < final.Issued || x.Issued == final.Issued && document != final.document
		return final.Tenant == x.Tenant && final.ID == x.ID && replaces
	})
}

// files yields the installed license files and the files with the Final flag, which stay in effect after their removal. The order
// is unspecified.
func (c *configuration) files(yield func(*licenseFile) bool) {
	for _, file := range c.licenses {
		if !yield(file) {
			return
		}
	}
	slices.Values(c.finals)(yield)
}

// dates yields the dates on which a license entry starts or expires, in no particular order.
func (c *configuration) dates(yield func(lease.Date) bool) {
	for file := range c.files {
		for i := range file.lines {
			l := &file.lines[i]
			for _, date := range [...]lease.Date{l.Start, l.Expiry, l.lastDate()} {
				if date != 0 && !yield(date) {
					return
				}
			}
		}
	}
}

// lines yields the installed license entries for one variant of a feature, in no particular order.
func (c *configuration) lines(f family) iter.Seq[*line] {
	return func(yield func(*line) bool) {
		for _, file := range c.licenses {
			for i := range file.lines {
				if l := &file.lines[i]; l.family() == f && !yield(l) {
					return
				}
			}
		}
	}
}

func (l *line) family() family {
	return family{product{l.file.Tenant, l.file.Vendor, l.Feature}, l.Variant}
}

// lastDate returns when the license entry's grace days end, or 0 if the entry never expires.
func (l *line) lastDate() lease.Date {
	if l.Expiry == 0 {
		return 0
	}
	return l.Expiry + lease.Date(l.GraceDays)*lease.Date(day.Milliseconds())
}

func (l *line) seats() int {
	if l.Uncounted {
		return lease.MaxCount
	}
	return l.Count
}

// acceptedBy reports whether the license entry has the variant, signature and cluster binding that a client requires.
func (l *line) acceptedBy(a lease.Accept) bool {
	signed := a.Keys == "" || slices.ContainsFunc(strings.Fields(a.Keys), func(key string) bool {
		return key == l.file.Vendor || slices.Contains(l.file.keys, key)
	})
	return signed && (a.Variant == "" || a.Variant == l.Variant) && (!a.Bound || l.file.Cluster == generator.ClusterKey)
}

// superseded reports whether, at the given date, the license entry old is replaced by one that the same vendor issued later.
func (c *configuration) superseded(old *line, date lease.Date) bool {
	for file := range c.files {
		if file.Tenant != old.file.Tenant || file.Vendor != old.file.Vendor {
			continue
		}
		for i := range file.lines {
			if l := &file.lines[i]; l.Issued > old.Issued && l.Start <= date && slices.Contains(l.Supersedes, old.entry) {
				return true
			}
		}
	}
	return false
}

// valid reports whether a license entry provides seats at a date, which may be one of the entry's grace days.
func (c *configuration) valid(l *line, date lease.Date) bool {
	return l.Start <= date && (l.Expiry == 0 || date < l.lastDate()) && !c.superseded(l, date)
}

// provided returns how many seats a license entry provides at a date, and how many more it allows as overdraft.
func (c *configuration) provided(l *line, date lease.Date) (count, overdraft int) {
	if !c.valid(l, date) {
		return 0, 0
	}
	if l.Expiry == 0 || date < l.Expiry {
		return l.seats(), l.Overdraft
	}
	if left := c.notRenewed(l, date); left < l.seats() {
		return left, 0
	}
	return l.seats(), l.Overdraft
}

// notRenewed returns how many seats of an expired license entry are not renewed by entries that have started.
func (c *configuration) notRenewed(expired *line, date lease.Date) int {
	var lines []*line
	for l := range c.lines(expired.family()) {
		if l.entry == expired.entry && l.Draw.Of == expired.Draw.Of && l.Start <= date && !c.superseded(l, date) {
			lines = append(lines, l)
		}
	}
	begins := func(l *line) lease.Date { return cmp.Or(l.Start, l.Issued) }
	slices.SortStableFunc(lines, func(x, y *line) int {
		return cmp.Or(cmp.Compare(begins(x), begins(y)), cmp.Compare(versionNumber(x.Version), versionNumber(y.Version)), cmp.Compare(x.file.ID, y.file.ID))
	})
	byExpiry := slices.DeleteFunc(slices.Clone(lines), func(l *line) bool { return l.Expiry == 0 })
	slices.SortStableFunc(byExpiry, func(x, y *line) int {
		return cmp.Or(cmp.Compare(x.Expiry, y.Expiry), cmp.Compare(versionNumber(y.Version), versionNumber(x.Version)), cmp.Compare(x.GraceDays, y.GraceDays))
	})
	used := map[*line]int{}
	left := 0
	for _, old := range byExpiry[:slices.Index(byExpiry, expired)+1] {
		left = old.seats()
		for _, l := range lines {
			newer := l.Start > old.Start || l.Issued > old.Issued || versionNumber(l.Version) > versionNumber(old.Version)
			inTime := begins(l) <= old.lastDate() && begins(l) >= old.Expiry-60*lease.Date(day.Milliseconds())
			if !newer || !inTime || l.Expiry != 0 && l.Expiry <= old.Expiry || versionNumber(l.Version) < versionNumber(old.Version) {
				continue
			}
			n := min(left, l.seats()-used[l])
			left -= n
			if !l.Uncounted {
				used[l] += n
			}
		}
	}
	return left
}

// licensed returns how many seats of a feature variant are licensed at a date, and how many more are allowed as overdraft.
func (c *configuration) licensed(f family, date lease.Date) (count, overdraft int) {
	for l := range c.lines(f) {
		seats, more := c.provided(l, date)
		count += seats
		overdraft += more
	}
	return count, overdraft
}

// lendable returns how many seats of a feature variant are valid today and still valid at a later date, without grace days.
func (c *configuration) lendable(f family, today, date lease.Date) (count int) {
	for l := range c.lines(f) {
		if l.Start <= today && (l.Expiry == 0 || date < l.Expiry) && !c.superseded(l, date) {
			count += l.seats()
		}
	}
	return count
}

// versionNumber converts a version string to a number for comparisons. The empty version is the lowest.
func versionNumber(version string) float64 {
	number, err := strconv.ParseFloat(cmp.Or(version, "0"), 64)
	check(err)
	return number
}
