package license

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Source is one file to be imported.
type Source struct {
	Name string
	Data []byte
}

// ImportOptions supplies the settings that a FlexNet file does not contain.
type ImportOptions struct {
	// ID is the license ID. If the files have several vendors, each license gets the ID "ID-vendor". If a vendor's
	// lines need several licenses, the further ones have the suffix "-part2", "-part3" and so on.
	ID, Tenant, Cluster string
	// Issued is the date of issue, a whole UTC day.
	Issued lease.Date
	// Zone is the UTC offset, in minutes, for the dates in the files. FlexNet uses the server's local time.
	Zone int
	// Profile applies to every feature. The zero value selects the default profile.
	Profile lease.Profile
	// Policy holds the rules from the site's options files, if available. If the rules distinguish between license
	// lines, the import puts those lines into separate pools.
	Policy *lease.Policy
}

// Outcome is the result of importing one line.
type Outcome string

// These are the possible results of importing a line. If a line is not imported, the import report gives the reason.
const (
	Imported  Outcome = "imported"   // the line is included in the document
	NotNeeded Outcome = "not_needed" // Seatkeeper does not need the line
	Replaced  Outcome = "replaced"   // another line replaces this line
	NotTaken  Outcome = "rejected"   // the line cannot be imported
	NotKnown  Outcome = "unknown"    // the line does not start with a FlexNet keyword
)

// maxSources limits the number of files in one import. More files usually mean that a whole directory tree was
// passed by mistake.
const maxSources = 64

// MaxImportBytes limits the total size of the files in one import. The limit is about ten times the
// size of the license files of a hundred vendors.
const MaxImportBytes = 16 << 20

// Note is a remark in the import report, with the position that it refers to.
type Note struct {
	Line   int    `json:"line"`
	Column int    `json:"column"`
	Text   string `json:"text"`
}

// LineAccount is the import report's entry for one logical line.
type LineAccount struct {
	File    string  `json:"file"`
	Line    int     `json:"line"`
	Last    int     `json:"last_line"`
	Column  int     `json:"column"`
	Keyword string  `json:"keyword"`
	Name    string  `json:"name"`
	Outcome Outcome `json:"outcome"`
	Became  string  `json:"became"`
	Notes   []Note  `json:"notes"`
}

// Document is an unsigned license of one vendor. To sign it, call Sign with that vendor's key.
type Document struct {
	Vendor  string
	License lease.License
	Text    []byte
}

// Import is the result of importing FlexNet files.
type Import struct {
	Documents []Document
	// Account is the import report, which lists every logical line except comments, in order.
	Account []LineAccount
	// Comments counts the lines that are comments.
	Comments int
}

// ImportFlexNet converts FlexNet license files into license documents. The whole import fails only if
// the files are too large or grant no seats. If the files grant no seats, the import report is still
// returned. FlexNet signatures are not verified, because the vendors' keys are not available.
func ImportFlexNet(sources []Source, o ImportOptions) (Import, error) {
	size := 0
	for _, s := range sources {
		size += len(s.Data)
	}
	if size > MaxImportBytes || len(sources) > maxSources {
		return Import{}, failf(TooLarge, "the import is too large (files: %d, bytes: %d): the limit is %d files and %d bytes",
			len(sources), size, maxSources, MaxImportBytes)
	}
	m := &importer{options: o, packages: map[[2]string][]*flexPackage{}}
	for i, s := range sources {
		m.source = i
		lines, comments := flexLines(s.Data)
		m.out.Comments += comments
		for _, l := range lines {
			m.line(s.Name, l)
		}
	}
	m.replaceBySignature()
	m.replaceSuperseded()
	m.keepFirstFeatures()
	m.upgrade()
	m.open()
	m.leaveUnusedPackages()
	m.keepSelectedApart()
	m.sortLines()
	m.noteLostOrder()
	err := m.write()
	for _, a := range m.accounts {
		m.out.Account = append(m.out.Account, *a)
	}
	return m.out, err
}

// importer holds the parsed lines until the documents are written.
type importer struct {
	options  ImportOptions
	out      Import
	accounts []*LineAccount
	features []*flexFeature               // FEATURE, INCREMENT and UPGRADE lines that were parsed successfully
	packages map[[2]string][]*flexPackage // by vendor and name
	order    []*flexPackage
	source   int // index of the file being read
}

// flexFeature is a parsed FEATURE, INCREMENT or UPGRADE line.
type flexFeature struct {
	account          *LineAccount
	e                lease.Entitlement
	vendor           string
	first            bool             // true for a FEATURE line, as opposed to INCREMENT or UPGRADE
	source           int              // index of the file that contains the line
	rank             int              // value of sort=
	ranked           bool             // the line has sort=
	suite            *lease.ShareRule // SUITE_DUP_GROUP
	from             string
	issued           lease.Date // the ISSUED date, the START date if there is no ISSUED, or 0
	site             bool
	gone             bool
	as               string   // describes the package that the line licenses, if any
	identical        string   // the line without its signatures
	supersedesSigned []string // SUPERSEDE_SIGN
}

func (a *LineAccount) note(w flexWord, format string, args ...any) {
	a.Notes = append(a.Notes, Note{Line: w.line, Column: w.column, Text: fmt.Sprintf(format, args...)})
}

func (a *LineAccount) reject(w flexWord, format string, args ...any) {
	a.Outcome = NotTaken
	a.Became = "not imported"
	a.note(w, format, args...)
}

func (a *LineAccount) start() flexWord { return flexWord{line: a.Line, column: a.Column} }

// place returns "file:line", so that notes on other lines can refer to this one.
func (a *LineAccount) place() string { return fmt.Sprintf("%s:%d", a.File, a.Line) }

func (m *importer) line(file string, l flexLine) {
	head := l.words[0]
	a := &LineAccount{File: file, Line: l.line, Last: l.last, Column: head.column, Keyword: strings.ToUpper(printable(head.text)), Notes: []Note{}}
	if len(l.words) > 1 {
		a.Name = printable(l.words[1].text)
	}
	m.accounts = append(m.accounts, a)
	if l.openLine != 0 {
		a.reject(flexWord{line: l.openLine, column: l.openColumn}, "this %s is not closed before line %d ends: close it", l.unclosed, l.last)
		return
	}
	if last := l.words[len(l.words)-1]; l.cut && minWords[a.Keyword] > 0 {
		if key, _, _ := strings.Cut(last.text, "="); !isSignature(key) { // a signature ends a line
			a.reject(last, "the line ends with a backslash, but its continuation is missing: restore the whole line, or remove the backslash")
			return
		}
		a.note(last, "the line ends with a backslash but has no continuation, so the backslash was ignored")
	}
	switch a.Keyword {
	case "SERVER":
		m.server(a, l.words)
	case "VENDOR", "DAEMON":
		m.vendorLine(a, l.words)
	case "USE_SERVER":
		a.Outcome = NotNeeded
		a.Became = "clients always contact the cluster"
	case "FEATURESET":
		a.Outcome = NotNeeded
		a.Became = "an obsolete checksum over the file"
	case "FEATURE", "INCREMENT", "UPGRADE":
		m.feature(a, l.words)
	case "PACKAGE":
		m.pack(a, l.words)
	default:
		a.Outcome = NotKnown
		a.Became = "not imported"
		a.note(head, "%q is not a license file keyword, so the line was not imported", printable(head.text))
	}
}

func (m *importer) server(a *LineAccount, words []flexWord) {
	a.Outcome = NotNeeded
	a.Became = "clients find the cluster through SEATKEEPER_ADDR"
	if len(words) < 3 {
		a.note(words[len(words)-1], "a SERVER line needs a host and a host ID")
		return
	}
	for _, w := range words[3:] {
		if !isDigits(w.text) && !strings.Contains(w.text, "=") && !strings.EqualFold(w.text, "PRIMARY_IS_MASTER") {
			a.note(w, "%q is neither a port nor a KEY=VALUE", printable(w.text))
		}
	}
}

func (m *importer) vendorLine(a *LineAccount, words []flexWord) {
	a.Outcome = NotNeeded
	a.Became = "no daemon is needed"
	if len(words) < 2 {
		a.note(words[0], "a %s line needs a vendor name", a.Keyword)
		return
	}
	a.Became = "no daemon is needed; the key of vendor " + a.Name + " signs the document"
	for n, w := range words[2:] {
		key, value, keyed := strings.Cut(w.text, "=")
		switch {
		case keyed && strings.EqualFold(key, "options"):
			a.note(w, "import the options file %s with seatkeeper policy apply --from-options", printable(value))
		case keyed && strings.EqualFold(key, "port"), keyed && strings.EqualFold(key, "path"), isDigits(w.text), n == 0:
		case n == 1:
			a.note(w, "import the options file %s with seatkeeper policy apply --from-options", printable(w.text))
		default:
			a.note(w, "%q is not recognized on this line", printable(w.text))
		}
	}
}

// replaceSuperseded drops license lines that a line with a later issue date supersedes. The imported document still
// gets a "supersedes" key, so that it also replaces licenses that are already installed. If the newer line starts in
// the future, both lines are kept, and "supersedes" takes effect when the newer line starts.
func (m *importer) replaceSuperseded() {
	type latest struct {
		issued lease.Date
		by     *flexFeature
	}
	before := map[[2]string]latest{}
	for _, f := range m.features {
		if f.e.Start > m.options.Issued {
			continue
		}
		for _, name := range f.e.Supersedes {
			if k := ([2]string{f.vendor, name}); f.issued > before[k].issued {
				before[k] = latest{f.issued, f}
			}
		}
	}
	for _, f := range m.features {
		if x := before[[2]string{f.vendor, f.e.Feature}]; x.by != nil && f.issued < x.issued {
			f.replaced("superseded by %s, issued later", x.by.account.place())
		}
	}
}

// replaceBySignature drops the license lines that a SUPERSEDE_SIGN key lists. The key identifies each old line as
// SIGNATURE or FEATURE:SIGNATURE. If an old line is not in the imported files, the new line is rejected. The old line
// might already be installed, and the seats of both lines would then be counted.
func (m *importer) replaceBySignature() {
	signed := map[[2]string][]*flexFeature{}
	for _, f := range m.features {
		for _, a := range f.e.Attributes {
			if key, value, _ := strings.Cut(a, "="); isSignature(key) {
				signed[[2]string{f.vendor, value}] = append(signed[[2]string{f.vendor, value}], f)
			}
		}
	}
	for _, f := range m.features {
		var old []*flexFeature
		for _, named := range f.supersedesSigned {
			found := signed[[2]string{f.vendor, attributeValue("SIGN", named[strings.LastIndexAny(named, ":=")+1:])}]
			old = append(old, found...)
			if len(found) == 0 || slices.Contains(found, f) {
				f.rejected("SUPERSEDE_SIGN: no other line has the signature %q: import the older file together with this one, or remove SUPERSEDE_SIGN if that line is not installed",
					printable(named))
				old = nil
				break
			}
		}
		for _, x := range old {
			switch start := f.e.Start; {
			case start <= max(m.options.Issued, x.e.Start):
				x.replaced("superseded by %s, which names its signature", f.account.place())
			case x.e.Expiry == 0 || x.e.Expiry > start:
				x.e.Expiry = start
				x.account.note(x.account.start(), "the line expires when %s starts, because that line supersedes its signature", f.account.place())
			}
		}
	}
}

func (f *flexFeature) rejected(format string, args ...any) {
	f.gone = true
	f.account.reject(f.account.start(), format, args...)
}

// replaced drops the line and records which other line replaces it.
func (f *flexFeature) replaced(format string, args ...any) {
	f.gone = true
	f.account.Outcome = Replaced
	f.account.Became = fmt.Sprintf(format, args...)
}

// keepFirstFeatures drops duplicate lines. If several FEATURE lines have the same name and overlapping dates, only the
// first is kept. As in FlexNet, the lines of a file are ordered by lowest sort= value and then by latest issue date.
func (m *importer) keepFirstFeatures() {
	same := map[string]*flexFeature{}
	counted := []*flexFeature{}
	for _, f := range m.features {
		if f.gone {
			continue
		}
		if x := same[f.identical]; x != nil {
			f.replaced("duplicate of %s, counted only once", x.account.place())
			continue
		}
		same[f.identical] = f
		if f.first {
			counted = append(counted, f)
		}
	}
	slices.SortStableFunc(counted, func(a, b *flexFeature) int {
		return cmp.Or(cmp.Compare(a.source, b.source), cmp.Compare(a.rank, b.rank), cmp.Compare(b.issued, a.issued))
	})
	first := map[[2]string][]*flexFeature{}
	for _, f := range counted {
		k := [2]string{f.vendor, f.e.Feature}
		if at := slices.IndexFunc(first[k], f.overlaps); at >= 0 {
			x := first[k][at]
			why := ""
			switch {
			case x.source != f.source || x.account.Line < f.account.Line:
			case x.rank != f.rank:
				why = ", because of its sort= value"
			default:
				why = ", issued later"
			}
			f.replaced("only the first FEATURE line for a name takes effect, which is %s%s; use INCREMENT to add seats", x.account.place(), why)
			continue
		}
		first[k] = append(first[k], f)
	}
}

func (f *flexFeature) overlaps(x *flexFeature) bool {
	startsBeforeOtherEnds := x.e.Expiry == 0 || f.e.Start < x.e.Expiry
	endsAfterOtherStarts := f.e.Expiry == 0 || x.e.Start < f.e.Expiry
	return startsBeforeOtherEnds && endsAfterOtherStarts
}

// upgrade moves seats from older versions to the version of each UPGRADE line. The seats are taken
// from the preceding lines, starting with the nearest.
func (m *importer) upgrade() {
	for n, up := range m.features {
		if up.from == "" || up.gone {
			continue
		}
		want := up.e.Count
		uncounted := up.e.Uncounted
		found := 0
		for _, f := range slices.Backward(m.features[:n]) {
			if found > 0 && found == want {
				break
			}
			old := &f.e
			if f.gone || f.vendor != up.vendor || old.Feature != up.e.Feature {
				continue
			}
			if lease.CompareVersions(old.Version, up.from) < 0 || lease.CompareVersions(old.Version, up.e.Version) >= 0 {
				continue
			}
			if old.Uncounted || uncounted {
				up.e.Count, up.e.Uncounted = old.Count, old.Uncounted
				found = max(found, 1)
				f.replaced("upgraded to %s by %s", up.e.Version, up.account.place())
				break
			}
			take := min(old.Count, want-found)
			if take == 0 {
				continue
			}
			if up.e.Start > old.Start || up.e.Expiry != 0 && (old.Expiry == 0 || up.e.Expiry < old.Expiry) {
				up.account.note(up.account.start(), "its dates are narrower than those of %s, so the upgraded seats are missing on the other days; add entries for them", f.account.place())
			}
			found += take
			old.Count -= take
			if old.Count == 0 {
				f.replaced("all its seats are upgraded to %s by %s", up.e.Version, up.account.place())
				continue
			}
			f.account.note(f.account.start(), "%d of its seats are upgraded to %s by %s", take, up.e.Version, up.account.place())
		}
		switch {
		case found == 0:
			up.rejected("nothing to upgrade: no earlier line licenses a version from %s to below %s of %s", up.from, up.e.Version, up.e.Feature)
		case !up.e.Uncounted && found < want:
			up.e.Count = found
			up.account.note(up.account.start(), "only %d of %d seats were available to upgrade", found, want)
		}
	}
}

// Summary counts the lines by outcome.
func (m *Import) Summary() map[Outcome]int {
	n := map[Outcome]int{}
	for _, a := range m.Account {
		n[a.Outcome]++
	}
	return n
}

// text describes the imported entitlement in one line for the import report.
func (f *flexFeature) text() string {
	e := &f.e
	return fmt.Sprintf("%s %s, %s, until %s, serial %s%s", e.Feature, e.Version, seatsText(e), formatLastDay(zoned(e.Expiry, -e.Zone)), e.Serial, f.as)
}

func seatsText(e *lease.Entitlement) string {
	if e.Uncounted {
		return uncountedWord
	}
	if e.Count == 1 {
		return "1 seat"
	}
	return fmt.Sprintf("%d seats", e.Count)
}

// Keep removes all documents except those of the given vendor. If the vendor is empty, all documents are kept.
func (m *Import) Keep(vendor string) {
	if vendor != "" {
		m.Documents = slices.DeleteFunc(m.Documents, func(d Document) bool { return d.Vendor != vendor })
	}
}
