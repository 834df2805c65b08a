package license

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/internal/timetext"
	"github.com/seatkeeper/seatkeeper/lease"
)

// An unsigned document may use every duration and date that package timetext accepts. A signed file must use the
// narrower syntax that released SDKs and servers parse. This file converts the former to the latter.

// readDocument parses an unsigned document. It also returns the text that would be signed, apart from termPrefix.
func readDocument(document []byte) (text string, l lease.License, err error) {
	if text, _, err = normalise(document); err != nil {
		return "", lease.License{}, err
	}
	return parseDocument(text)
}

// parseDocument is like readDocument, for normalized text.
func parseDocument(text string) (string, lease.License, error) {
	if text == "\n" {
		return "", lease.License{}, failAt(BadSyntax, 1, 1, "the file is empty: a license begins with the line %q", formatLine)
	}
	lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	for i, line := range lines {
		if strings.HasPrefix(line, "#") && !strings.HasPrefix(line, termPrefix) {
			lines[i] = strings.ToValidUTF8(line, "?") // the signature covers comments too, and needs valid UTF-8
		}
	}
	// Empty lines at the top move below the format line, so that all other lines keep their numbers.
	if first := slices.IndexFunc(lines, func(line string) bool { return line != "" }); first > 0 {
		lines[0] = lines[first]
		lines[first] = ""
	}
	if err := checkFormat(lines[0]); err != nil {
		return "", lease.License{}, err
	}
	for start, end := 0, 1; end <= len(lines); end++ {
		if end == len(lines) || beginsBlock(keyOf(lines[end])) {
			if err := convertSection(lines[start:end], start+1); err != nil {
				return "", lease.License{}, err
			}
			start = end
		}
	}
	text = strings.Join(lines, "\n") + "\n"
	if len(text) > MaxFileBytes {
		return "", lease.License{}, tooLarge(len(text))
	}
	l, err := parse(text)
	return text, l, err
}

func keyOf(line string) string {
	name, _, _ := strings.Cut(line, ":")
	return cmp.Or(termOf(strings.TrimPrefix(line, termPrefix)), name)
}

// convertSection converts the values of the header or of one block in place. The section starts at line number first.
// Values that are already valid in a signed file keep their spelling. Malformed lines are left for parse to report.
func convertSection(lines []string, first int) error {
	zone := time.UTC
	if i := slices.IndexFunc(lines, func(line string) bool { return keyOf(line) == "tz" }); i >= 0 {
		if minutes, err := ParseZone(strings.TrimSpace(strings.TrimPrefix(lines[i], "tz:"))); err == nil {
			zone = time.FixedZone("", minutes*60)
		}
	}
	for i, line := range lines {
		name := keyOf(line)
		p, err := splitPair(first+i, line)
		convert := converters[name]
		if err != nil || convert == nil || checkLine(p.line, line) != nil || validWhenSigned(name, p.value) {
			continue
		}
		value, err := convert(p.value, zone)
		if err != nil {
			return failAt(BadSyntax, p.line, p.column, "%s: %v", name, err)
		}
		lines[i] = strings.TrimSuffix(line, p.value) + value
	}
	return nil
}

func validWhenSigned(name, value string) bool {
	return slices.ContainsFunc(featureKeys, func(k key[lease.Entitlement]) bool {
		return k.name == name && k.set(new(lease.Entitlement), value) == nil
	})
}

// A converter returns the signed form of a value. The zone is that of the value's block.
type converter func(value string, zone *time.Location) (string, error)

var converters = map[string]converter{
	"issued":        convertIssued,
	"start":         convertDay("00:00:00", ""),
	"expiry":        convertDay("23:59:59", fmt.Sprintf(", or %q", neverWord)),
	"grace":         convertCount(24*time.Hour, daysWord, lease.MaxGraceDays, "%d "+daysWord, ""),
	"borrow":        convertCount(time.Hour, "hours", lease.MaxBorrowHours, "%dh", fmt.Sprintf(", or %q", offWord)),
	"linger":        convertSpan(lease.MaxFloor),
	"idle-floor":    convertSpan(lease.MaxFloor),
	"min-checkout":  convertSpan(lease.MaxFloor),
	maxLeaseTimeKey: convertSpan(lease.MaxTTL + lease.MaxGrace),
	"profile":       convertProfile,
}

// convertIssued drops any time of day, because an issue date is not the boundary of a period.
func convertIssued(value string, zone *time.Location) (string, error) {
	t, err := timetext.ParseTime(value, zone)
	return t.Format(dateLayout), err
}

// convertDay converts a start or expiry date. A license counts whole days, so a time of day is accepted only if it is
// the boundary that the date alone stands for. In particular, an expiry at midnight could mean either of two days.
func convertDay(boundary, otherwise string) converter {
	return func(value string, zone *time.Location) (string, error) {
		t, err := timetext.ParseTime(value, zone)
		if err != nil {
			return "", fmt.Errorf("%.40q is not a valid date: use a date such as 2027-12-31 or 31-dec-2027%s", value, otherwise)
		}
		t = t.In(zone)
		hasClock := strings.Contains(value, ":") || strings.HasSuffix(strings.ToUpper(value), "Z")
		if hasClock && t.Format(time.TimeOnly) != boundary {
			return "", fmt.Errorf("%.40q has a time of day, but a license is valid from the beginning of its start day to the end of its expiry day: write only the date, and set tz for a time zone other than UTC", value)
		}
		return t.Format(dateLayout), nil
	}
}

// convertCount converts a duration that a signed file states as a whole number of one unit.
func convertCount(unit time.Duration, unitName string, limit int, format, otherwise string) converter {
	return func(value string, _ *time.Location) (string, error) {
		d, err := timetext.ParseDuration(value)
		switch {
		case err != nil:
			return "", fmt.Errorf("%w%s", err, otherwise)
		case d < 0 || d > time.Duration(limit)*unit:
			return "", fmt.Errorf("%.40q is out of range: use 0 to %d %s", value, limit, unitName)
		case d%unit != 0:
			return "", fmt.Errorf("%.40q is not a whole number of %s: use a value such as %q", value, unitName, fmt.Sprintf(format, int(d/unit)+1))
		}
		return fmt.Sprintf(format, int(d/unit)), nil
	}
}

func convertSpan(limit time.Duration) converter {
	return func(value string, _ *time.Location) (string, error) {
		d, err := timetext.ParseDuration(value)
		switch {
		case err != nil:
			return "", err
		case d < 0 || d > limit:
			return "", fmt.Errorf("%.40q is out of range: use 0s to %s", value, formatSpan(limit))
		case d%time.Millisecond != 0:
			return "", fmt.Errorf("%.40q is too precise: use a whole number of milliseconds", value)
		}
		return formatSpan(d), nil
	}
}

var explicitProfile = lazyregexp.New(`^lifespan +(.+?) +grace +(.+)$`)

func convertProfile(value string, zone *time.Location) (string, error) {
	m := explicitProfile().FindStringSubmatch(value)
	if m == nil {
		return value, nil // parse lists the valid profiles
	}
	lifespan, err := convertSpan(lease.MaxTTL)(m[1], zone)
	if err != nil {
		return "", err
	}
	grace, err := convertSpan(lease.MaxGrace)(m[2], zone)
	return "lifespan " + lifespan + " grace " + grace, err
}
