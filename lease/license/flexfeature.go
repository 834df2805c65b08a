package license

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// feature reads a FEATURE, INCREMENT or UPGRADE line.
func (m *importer) feature(a *LineAccount, words []flexWord) {
	fields := minWords[a.Keyword]
	form := "name vendor version expiry count"
	if a.Keyword == "UPGRADE" {
		form = "name vendor from_version version expiry count"
	}
	if len(words) < fields {
		a.reject(words[len(words)-1], "fields are missing: expected %s %s", a.Keyword, form)
		return
	}
	f := &flexFeature{account: a, first: a.Keyword == "FEATURE", source: m.source, rank: defaultRank}
	if !m.positional(f, words[1:fields]) {
		return
	}
	l := flexAttributes{account: a, feature: f, seen: map[string]string{}}
	for _, w := range words[fields:] {
		if err := l.take(w); err != nil {
			a.reject(w, "%v", err)
			return
		}
	}
	l.finish(m.options)
	if f.e.Uncounted && l.locked.line != 0 {
		a.reject(l.locked, "the line is uncounted and node-locked, so it needs no server, and importing it would let any machine use it: keep the file on the licensed machine")
		return
	}
	f.identical = identityOf(a.Keyword, words)
	f.e.Serial = serialOf(l.sn, f.identical)
	if r := f.e.Check(); r != nil {
		a.reject(a.start(), "%s", r.Message)
		return
	}
	a.Outcome = Imported
	m.features = append(m.features, f)
}

// positional parses the positional fields at the start of a FEATURE, INCREMENT or UPGRADE line.
func (m *importer) positional(f *flexFeature, words []flexWord) bool {
	a := f.account
	bad := func(w flexWord, err error) bool {
		a.reject(w, "%v", err)
		return false
	}
	e := &f.e
	e.Feature = words[0].text
	f.vendor = words[1].text
	if err := checkFeature(e.Feature); err != nil {
		return bad(words[0], err)
	}
	if err := checkVendor(f.vendor); err != nil {
		return bad(words[1], err)
	}
	var err error
	if a.Keyword == "UPGRADE" {
		if f.from, err = flexVersion(words[2].text); err != nil {
			return bad(words[2], err)
		}
		words = words[1:]
	}
	if e.Version, err = flexVersion(words[2].text); err != nil {
		return bad(words[2], err)
	}
	if a.Keyword == "UPGRADE" && lease.CompareVersions(f.from, e.Version) >= 0 {
		a.reject(words[2], "the upgrade from %s to %s is invalid: the target version must be newer", f.from, e.Version)
		return false
	}
	day, never, note, err := flexDate(words[3].text)
	switch {
	case err != nil:
		return bad(words[3], err)
	case note != "":
		a.note(words[3], "%s", note)
	}
	if !never {
		if day.Year() < firstYear {
			a.reject(words[3], "the line expired on %s", day.Format(dateLayout))
			return false
		}
		e.Expiry = zoned(lease.DateOf(day.AddDate(0, 0, 1)), m.options.Zone)
	}
	if e.Count, e.Uncounted, err = flexCount(words[4].text); err != nil {
		return bad(words[4], err)
	}
	e.Zone = m.options.Zone
	e.Profile = m.options.Profile
	e.Share = lease.ShareRule{MaxSessions: 1}
	if e.Profile == (lease.Profile{}) {
		e.Profile = lease.DefaultProfile
	}
	return true
}

// flexAttributes parses the optional words at the end of a FlexNet license line. Each word is KEY, KEY=value or an
// old-style hexadecimal license key.
type flexAttributes struct {
	account    *LineAccount
	feature    *flexFeature
	seen       map[string]string
	variant    []string
	start      lease.Date
	issued     lease.Date
	sn         string
	borrowMax  int
	supersedes flexWord
	signed     bool     // the line has an old-style license key
	locked     flexWord // the word that locks the line to a machine
}

// defaultRank is the sort order of a line without a sort= attribute.
const defaultRank = 100

// anyHost reports whether a host ID matches every machine. An "ID=" value identifies the customer's license,
// not a machine.
func anyHost(id string) bool {
	id = strings.ToUpper(id)
	return id == "ANY" || id == "DEMO" || strings.HasPrefix(id, "ID=")
}

// flexVariant lists the FlexNet keys that put seats into separate pools. Seatkeeper also separates these pools, but
// does not enforce the restrictions that the keys describe. Each map value is the warning that appears in the import
// report.
var flexVariant = map[string]string{
	"HOSTID":        "Seatkeeper does not lock seats to a machine, but a policy rule can (INCLUDE feature HOST name)",
	"FLOAT_OK":      "Seatkeeper does not support dongles, so these are floating seats",
	"USER_BASED":    "the import does not assign seats to named users, but a policy rule can (INCLUDE feature GROUP name)",
	"HOST_BASED":    "Seatkeeper does not assign seats to named hosts, but a policy rule can (INCLUDE feature HOST_GROUP name)",
	"PLATFORMS":     "Seatkeeper does not check the client's platform",
	"VM_PLATFORMS":  "Seatkeeper does not detect virtual machines",
	"TZ":            "Seatkeeper does not check the client's time zone",
	"VENDOR_STRING": "",
}

// flexSilent lists the keys that need no note in the import report, such as signatures and names.
var flexSilent = []string{"SIGN", "SIGN2", "AUTH", "V7.1_LK", "V8.1_LK", "CK", "ISSUER", "NOTICE", "SORT", "TS_OK", "ONE_TS_OK", "SN"}

// flexRestricting lists the FlexNet keys that take effect even when they are written in lower case. All other
// lower-case keys are only informational.
var flexRestricting = []string{"HOSTID", "START", "ISSUED", "SUPERSEDE", "SUPERSEDE_SIGN", "USER_BASED", "HOST_BASED", "PLATFORMS"}

// oldHostIDs lists the host ID types that the old FlexNet format writes without a "HOSTID=" prefix.
var oldHostIDs = []string{"ID", "ID_STRING", "HOSTNAME", "USER", "DISPLAY", "INTERNET", "DISK_SERIAL_NUM", "FLEXID", "COMPOSITE"}

func unknownWord(w flexWord) error {
	if directive().MatchString(w.text) {
		return fmt.Errorf("another %s starts in the middle of this line: insert a line break before it", strings.ToUpper(w.text))
	}
	return fmt.Errorf("%q is not recognized and may restrict the license: correct it, or remove it if the vendor agrees", printable(w.text))
}

// take parses one word. It returns an error if the word prevents the line from being imported.
func (l *flexAttributes) take(w flexWord) error {
	name, value, keyed := strings.Cut(w.text, "=")
	key := strings.ToUpper(name)
	_, flag := flexVariant[key]
	flag = flag || slices.Contains(flexSilent, key) || key == "BORROW" || key == "SUPERSEDE"
	if !keyed && !flag || checkName(key) != nil {
		return l.bareWord(w)
	}
	if n, err := strconv.Atoi(value); key == "SORT" && err == nil {
		l.feature.rank = n
		l.feature.ranked = true
	}
	if keyed && name == strings.ToLower(name) && name != key && !slices.Contains(flexRestricting, key) {
		l.feature.keep(key, value)
		return nil
	}
	if first, twice := l.seen[key]; twice {
		if first != value {
			return fmt.Errorf("%s appears twice on this line with different values: check whether the start of the next line is missing", printable(key))
		}
		return nil
	}
	l.seen[key] = value
	l.feature.keep(key, value)
	return l.set(key, value, keyed, w)
}

// bareWord handles a word that is not a KEY or KEY=value. The word is rejected unless it is a positional value from
// the old FlexNet format.
func (l *flexAttributes) bareWord(w flexWord) error {
	const shortestKey = 8
	switch {
	case isHex(w.text) && len(w.text) >= shortestKey && !w.quoted && !l.signed:
		l.signed = true
		l.feature.keep("KEY", w.text)
	case isHex(w.text) && len(w.text) >= shortestKey && !w.quoted: // in the old format, a second hex word is the host ID
		return l.other("HOSTID", w.text, true, w)
	case anyHost(w.text):
	case w.quoted:
		l.addVariant("VENDOR_STRING", w.text) // in the old format, a quoted word is the vendor string
		l.feature.keep("VENDOR_STRING", w.text)
	default:
		return unknownWord(w)
	}
	return nil
}

func (l *flexAttributes) set(key, value string, keyed bool, w flexWord) (err error) {
	e := &l.feature.e
	switch key {
	case "START":
		l.start, err = l.date(key, value, w)
	case "ISSUED":
		l.issued, err = l.date(key, value, w)
	case "SN":
		l.sn = value
	case "SUPERSEDE":
		l.supersedes = w
		e.Supersedes = []string{e.Feature}
		if keyed {
			if e.Supersedes, err = parseNames(strings.Join(strings.Fields(value), " ")); err != nil {
				return fmt.Errorf("SUPERSEDE: %w", err)
			}
		}
	case "SUPERSEDE_SIGN":
		l.feature.supersedesSigned = strings.Split(strings.Trim(value, "{}"), ",")
	case "OVERDRAFT":
		if e.Overdraft, err = parseNumber(value, "a number of seats", lease.MaxCount); err != nil {
			return fmt.Errorf("OVERDRAFT: %w", err)
		}
	case "DUP_GROUP":
		e.Share, l.feature.site, err = flexShare(value)
		if err == nil && e.Share.By != 0 {
			l.account.note(w, "at most %d sessions share one seat; further sessions take another seat", lease.MaxShareSessions)
			noteVendorValue(l.account, e.Share, w)
		}
	case "SUITE_DUP_GROUP":
		l.feature.suite, err = suiteShare(l.account, value, w)
	case "BORROW":
		e.BorrowHours = 168 // FlexNet's default limit is one week
		if keyed {
			e.BorrowHours, err = l.hours(key, value, w)
		}
	case "MAX_BORROW_HOURS":
		l.borrowMax, err = l.hours(key, value, w)
	case "LINGER":
		n, bad := strconv.ParseInt(value, 10, 32)
		if bad != nil || n < 0 || time.Duration(n)*time.Second > lease.MaxFloor {
			return fmt.Errorf("LINGER: %q is not a number of seconds up to %d", printable(value), int(lease.MaxFloor.Seconds()))
		}
		e.LingerMin = time.Duration(n) * time.Second
	default:
		return l.other(key, value, keyed, w)
	}
	return err
}

// noteVendorValue adds a note if a share rule depends on a value that the program must set.
func noteVendorValue(a *LineAccount, rule lease.ShareRule, w flexWord) {
	if rule.By&lease.MaskVendor != 0 {
		a.note(w, "because of V, sessions share a seat only if the program sets a vendor value")
	}
}

// other handles the keys that do not change how many seats there are.
func (l *flexAttributes) other(key, value string, keyed bool, w flexWord) error {
	remark, varies := flexVariant[key]
	switch {
	case varies && key == "HOSTID" && anyHost(value):
	case varies:
		if key == "HOSTID" {
			l.locked = w
		}
		if keyed {
			l.addVariant(key, value)
		} else {
			l.variant = append(l.variant, key)
		}
		if remark != "" {
			l.account.note(w, "%s: %s; these seats are kept in a separate pool", key, remark)
		}
	case slices.Contains(flexSilent, key) || isSignature(key):
	case slices.Contains(oldHostIDs, key):
		return l.other("HOSTID", w.text, true, w)
	default:
		return unknownWord(w)
	}
	return nil
}

func (l *flexAttributes) addVariant(key, value string) {
	l.variant = append(l.variant, key+"="+strings.Join(strings.Fields(value), " "))
}

func (l *flexAttributes) date(key, value string, w flexWord) (lease.Date, error) {
	day, never, note, err := flexDate(value)
	switch {
	case err != nil:
		return 0, fmt.Errorf("%s: %w", key, err)
	case never || day.Year() < firstYear:
		return 0, nil
	case note != "":
		l.account.note(w, "%s", note)
	}
	return lease.DateOf(day), nil
}

func (l *flexAttributes) hours(key, value string, w flexWord) (int, error) {
	n, err := strconv.Atoi(value)
	if err != nil || n < 0 {
		return 0, fmt.Errorf("%s: %q is not a number of hours", key, printable(value))
	}
	if n > lease.MaxBorrowHours {
		l.account.note(w, "the borrow period of %d hours was reduced to the maximum of %d", n, lease.MaxBorrowHours)
		n = lease.MaxBorrowHours
	}
	return n, nil
}

// finish computes the settings that depend on several keys.
func (l *flexAttributes) finish(o ImportOptions) {
	f := l.feature
	e := &l.feature.e
	e.Start = zoned(l.start, o.Zone)
	f.issued = l.issued
	if f.issued == 0 {
		f.issued = l.start
	}
	e.Issued = f.issued
	if e.Issued == 0 {
		// A line with neither ISSUED nor START is treated as older than any dated line.
		e.Issued = lease.DateOf(time.Date(firstYear, 1, 1, 0, 0, 0, 0, time.UTC))
	}
	if len(e.Supersedes) > 0 && f.issued == 0 {
		l.account.note(l.supersedes, "SUPERSEDE has no effect: the line has neither ISSUED nor START")
		e.Supersedes = nil
	}
	if l.borrowMax > 0 {
		e.BorrowHours = l.borrowMax
	}
	if f.site && !e.Uncounted {
		l.account.note(l.account.start(), "DUP_GROUP=SITE lets the whole site share one seat, so the feature is imported as uncounted")
		e.Count = 0
		e.Uncounted = true
	}
	if e.Uncounted && e.Overdraft > 0 {
		l.account.note(l.account.start(), "OVERDRAFT has no effect on an uncounted feature")
		e.Overdraft = 0
	}
	if e.Overdraft > 0 {
		l.account.note(l.account.start(), "OVERDRAFT takes effect only if a policy allows it with a max_overdraft rule")
	}
	slices.Sort(l.variant)
	e.Variant = fit(strings.Join(l.variant, " "))
}

// fit makes a variant name printable and shortens it to the maximum name length. If the name has to change, fit
// appends a hash so that different names remain distinct.
func fit(s string) string {
	const room = 100
	clean := strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, s)
	if clean == s && len(s) <= lease.MaxNameLen {
		return s
	}
	if len(clean) > room {
		clean = clean[:room]
	}
	return clean + "~" + digest(s)
}

// identityOf returns a license line without its signatures and informational keys. Two lines are duplicates if this
// text is the same.
func identityOf(keyword string, words []flexWord) string {
	parts := []string{keyword}
	for _, w := range words[1:] {
		key, _, keyed := strings.Cut(w.text, "=")
		signs := strings.HasPrefix(key, "SIGN") || key == "AUTH"
		if keyed && (signs || key == strings.ToLower(key)) {
			continue
		}
		parts = append(parts, w.text)
	}
	return strings.Join(parts, "\x00")
}

// serialOf derives a serial number from a license line's content. The same line gets the same serial number in any
// file, so its seats are never counted twice.
func serialOf(sn, identity string) string {
	serial := "flex-" + digest(identity)
	if sn != "" && checkName(sn) == nil && len(sn) <= 64 {
		serial = sn + "-" + digest(identity)
	}
	return serial
}

func digest(s string) string {
	sum := sha256.Sum256([]byte(s))
	return hex.EncodeToString(sum[:6])
}
