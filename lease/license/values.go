package license

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

const (
	anyCluster  = "any"
	neverWord   = "never"
	noShareWord = "none"
	dateLayout  = time.DateOnly
	// firstYear is the earliest year that a license date may have. An earlier date is probably a typo. The limit also
	// excludes the start of 1970, which lease.Date uses to mean "no date".
	firstYear = 2000
)

func isWord(c byte) bool {
	return c == '_' || '0' <= c && c <= '9' || 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z'
}

// checkName validates a name. Names must be safe on command lines, in URLs, and in output that other programs
// split at spaces, commas, colons and quotes.
func checkName(s string) error {
	if s == "" || len(s) > lease.MaxNameLen {
		return fmt.Errorf("a name must have 1 to %d characters", lease.MaxNameLen)
	}
	for i := range len(s) {
		separator := s[i] == '-' || s[i] == '.'
		if isWord(s[i]) || i > 0 && separator {
			continue
		}
		return fmt.Errorf("%.40q is not a valid name: use letters, digits, \"_\", \"-\" and \".\", and do not start with \"-\" or \".\"", s)
	}
	return nil
}

// checkFeature is like checkName but also allows the punctuation found in FlexNet feature names.
func checkFeature(s string) error {
	if s == "" || len(s) > lease.MaxNameLen {
		return checkName(s)
	}
	for i := range len(s) {
		if !isWord(s[i]) && (i == 0 || strings.IndexByte("-./:#+", s[i]) < 0) {
			return fmt.Errorf("%.40q is not a valid name: start with a letter, digit or \"_\"; later characters may also be - . / : # +", s)
		}
	}
	return nil
}

// checkVendor is stricter than checkName, because tools that parse lmstat output match a vendor name with the pattern
// \w+.
func checkVendor(s string) error {
	if s == "" || len(s) > lease.MaxNameLen {
		return fmt.Errorf("a vendor name must have 1 to %d characters", lease.MaxNameLen)
	}
	for i := range len(s) {
		if !isWord(s[i]) {
			return fmt.Errorf("%.40q is not a vendor name: use letters, digits and \"_\"", s)
		}
	}
	return nil
}

// checkVersion accepts only decimal numbers as versions. A version must start with a digit, so "0.5" is valid but ".5"
// is not.
func checkVersion(s string) error {
	whole, _, _ := strings.Cut(s, ".")
	if !isDigits(whole) || lease.CheckVersion(s) != nil {
		return fmt.Errorf("%.40q is not a version: use a short decimal number like 2026.0", s)
	}
	return nil
}

func isDigits(s string) bool {
	for i := range len(s) {
		if s[i] < '0' || s[i] > '9' {
			return false
		}
	}
	return s != ""
}

func parseCluster(s string) (string, error) {
	if s == anyCluster {
		return "", nil
	}
	return s, checkName(s)
}

func checkCustomer(s string) error {
	if len(s) > lease.MaxNameLen {
		return fmt.Errorf("the name has %d bytes: shorten it to %d", len(s), lease.MaxNameLen)
	}
	return nil
}

func parseCount(s string) (int, error) {
	n, err := strconv.Atoi(s)
	if err != nil || n < 1 || n > lease.MaxCount || strconv.Itoa(n) != s {
		return 0, fmt.Errorf("%.40q is not a count: use 1 to %d", s, lease.MaxCount)
	}
	return n, nil
}

// ParseDay parses a date and returns the first instant of that UTC day.
func ParseDay(s string) (lease.Date, error) {
	t, err := time.Parse(dateLayout, s)
	if err != nil || t.Year() < firstYear {
		return 0, fmt.Errorf("%.40q is not a valid date: use YYYY-MM-DD, no earlier than %d-01-01", s, firstYear)
	}
	return lease.DateOf(t), nil
}

// parseLastDay parses an expiry date and returns the first instant after that UTC day, or 0 for "never".
func parseLastDay(s string) (lease.Date, error) {
	if s == neverWord {
		return 0, nil
	}
	day, err := ParseDay(s)
	if err != nil {
		return 0, fmt.Errorf("%w, or %q", err, neverWord)
	}
	return lease.DateOf(day.Time().AddDate(0, 0, 1)), nil
}

func formatDay(c lease.Date) string { return c.Time().Format(dateLayout) }

func formatLastDay(c lease.Date) string {
	if c == 0 {
		return neverWord
	}
	return c.Time().AddDate(0, 0, -1).Format(dateLayout)
}

// The "units" list holds the units that a duration may use, longest first.
var units = []struct {
	name string
	span time.Duration
}{{"h", time.Hour}, {"m", time.Minute}, {"s", time.Second}, {"ms", time.Millisecond}}

// parseSpan parses a duration in a signed file, which is a whole number with a single unit. See convertSpan for the
// durations in an unsigned document.
func parseSpan(s string, limit time.Duration) (time.Duration, error) {
	digits := len(s) - len(strings.TrimLeft(s, "0123456789"))
	n, err := strconv.ParseInt(s[:digits], 10, 64)
	for _, u := range units {
		if err == nil && s[digits:] == u.name && n <= int64(limit/u.span) {
			return time.Duration(n) * u.span, nil
		}
	}
	return 0, fmt.Errorf("%.40q is not a valid duration: use a whole number with h, m, s or ms, at most %s", s, formatSpan(limit))
}

func formatSpan(d time.Duration) string {
	if d == 0 {
		return "0s"
	}
	for _, u := range units {
		if d%u.span == 0 {
			return strconv.FormatInt(int64(d/u.span), 10) + u.name
		}
	}
	return strconv.FormatInt(d.Milliseconds(), 10) + "ms"
}

// ProfileNames lists the profiles that a license may name.
func ProfileNames() []string { return slices.Sorted(maps.Keys(lease.Profiles)) }

// parseProfile reads a profile's name, or "lifespan 45s grace 15s".
func parseProfile(s string) (lease.Profile, error) {
	if p, ok := lease.Profiles[s]; ok {
		return p, nil
	}
	words := strings.Split(s, " ")
	if len(words) != 4 || words[0] != "lifespan" || words[2] != "grace" {
		return lease.Profile{}, fmt.Errorf("%.40q is not a profile: use %s, or \"lifespan 45s grace 15s\"", s, strings.Join(ProfileNames(), ", "))
	}
	lifespan, err := parseSpan(words[1], lease.MaxTTL)
	if err != nil {
		return lease.Profile{}, err
	}
	if lifespan < lease.MinTTL {
		return lease.Profile{}, fmt.Errorf("lifespan %s is too short: use at least %s", words[1], formatSpan(lease.MinTTL))
	}
	grace, err := parseSpan(words[3], lease.MaxGrace)
	return lease.Profile{Lifespan: lifespan, Grace: grace}, err
}

func formatProfile(p lease.Profile) string {
	for _, name := range ProfileNames() {
		if lease.Profiles[name] == p {
			return name
		}
	}
	return "lifespan " + formatSpan(p.Lifespan) + " grace " + formatSpan(p.Grace)
}

// shareFields maps the field names in a share rule to their mask bits.
var shareFields = []struct {
	name string
	mask lease.Mask
}{{"user", lease.MaskUser}, {"host", lease.MaskHost}, {"display", lease.MaskDisplay}, {"vendor", lease.MaskVendor}}

// parseShare parses "none", "user+host max 4" or "user+host max 4 total 8". The word "none" becomes a rule that allows
// one session per seat. The zero ShareRule cannot be used for "none", because it selects the default rule.
func parseShare(s string) (lease.ShareRule, error) {
	if s == noShareWord {
		return lease.ShareRule{MaxSessions: 1}, nil
	}
	words := strings.Split(s, " ")
	hasTotal := len(words) == 5 && words[3] == "total"
	wellFormed := (len(words) == 3 || hasTotal) && words[1] == "max"
	if !wellFormed {
		return lease.ShareRule{}, errors.New("not a valid share rule: use \"none\", or fields and a session limit such as \"user+host max 4\", optionally followed by an overall limit such as \"total 8\"")
	}
	var rule lease.ShareRule
	for name := range strings.SplitSeq(words[0], "+") {
		mask := shareMask(name)
		if mask == 0 || rule.By&mask != 0 {
			return lease.ShareRule{}, fmt.Errorf("%.40q is not a set of fields: join user, host, display, vendor with \"+\", each at most once", words[0])
		}
		rule.By |= mask
	}
	var err error
	rule.MaxSessions, err = parseSessions(words[2], 1, lease.MaxShareSessions)
	if err == nil && len(words) == 5 {
		rule.Total, err = parseSessions(words[4], rule.MaxSessions, lease.MaxShareTotal)
	}
	if err != nil {
		return lease.ShareRule{}, err
	}
	return rule, nil
}

func parseSessions(s string, least, most int) (int, error) {
	n, err := strconv.Atoi(s)
	if err != nil || n < least || n > most || strconv.Itoa(n) != s {
		return 0, fmt.Errorf("%.40q is not a number of sessions: use %d to %d", s, least, most)
	}
	return n, nil
}

func shareMask(name string) lease.Mask {
	for _, f := range shareFields {
		if f.name == name {
			return f.mask
		}
	}
	return 0
}

// FormatShare formats a share rule for a license file, such as "user+host max 4".
func FormatShare(r lease.ShareRule) string {
	var names []string
	for _, f := range shareFields {
		if r.By&f.mask != 0 {
			names = append(names, f.name)
		}
	}
	if names == nil {
		return noShareWord
	}
	text := strings.Join(names, "+") + " max " + strconv.Itoa(r.MaxSessions)
	if r.Total != 0 {
		text += " total " + strconv.Itoa(r.Total)
	}
	return text
}
