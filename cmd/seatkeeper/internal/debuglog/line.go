package debuglog

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/flexnet"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
)

// kind says what a line reports.
type kind uint8

const (
	other kind = iota // a message that does not concern usage
	timestamp
	started // a vendor daemon started, or lmgrd did if the line names no vendor
	exited  // a vendor daemon exited
	// The remaining kinds are usage lines.
	out
	in
	denied
	queued
	dequeued
	upgraded // a checkout got more seats
)

// holder identifies who uses a feature. It is all that an OUT line has in common with its IN line.
type holder struct{ feature, user, host string }

// line is a parsed line.
type line struct {
	kind kind
	// clock is the local time of day. date is the local date as midnight in UTC, or zero if the line has no date.
	clock time.Duration
	date  time.Time
	// stamp is the time with which "lmgrd -datestamp" begins a line, or zero. It takes precedence over clock and date.
	stamp time.Time
	// vendor is the vendor daemon that the line is about. server is the host that lmgrd started on.
	vendor, server string
	holder
	count int32
	// before is the size of the checkout before an upgrade.
	before int32
	// grouped is true if a verbose log says that the checkout belongs to a group that shares its seats.
	grouped bool
	// reason is why a request was denied, or why a checkout ended other than normally.
	reason string
	// message is the text of a line that is not a usage or TIMESTAMP line.
	message string
}

const otherReason = string(decode.OtherReason)

// parseLine parses a line of the form "TIME (DAEMON) MESSAGE". The result is false if the line has another form, or if it
// is a malformed usage or TIMESTAMP line, or an unknown kind of usage line.
func parseLine(text string) (l line, ok bool) {
	first, rest := cutWord(text)
	if l.stamp = parseStamp(first); !l.stamp.IsZero() {
		first = l.stamp.Format(time.TimeOnly)
	} else if l.date = parseDate(first); !l.date.IsZero() {
		first, rest = cutWord(rest)
	}
	daemon, message := cutWord(rest)
	if l.clock, ok = parseClock(first); !ok || len(daemon) < 3 || daemon[0] != '(' || daemon[len(daemon)-1] != ')' {
		return l, false
	}
	daemon = daemon[1 : len(daemon)-1]
	if daemon != "lmgrd" {
		l.vendor = daemon
	}
	switch word, rest := cutWord(message); word {
	case "TIMESTAMP":
		l.kind, l.date = timestamp, parseDate(rest)
		ok = !l.date.IsZero()
	case "OUT:":
		ok = l.parseUsage(out, rest)
	case "IN:":
		ok = l.parseUsage(in, rest)
	case "DENIED:", "UNSUPPORTED:":
		ok = l.parseUsage(denied, rest)
		if word == "UNSUPPORTED:" {
			l.reason = string(lease.NoFeature)
		}
	case "QUEUED:":
		ok = l.parseUsage(queued, rest)
	case "DEQUEUED:":
		ok = l.parseUsage(dequeued, rest)
	case "UPGRADE:":
		ok = l.parseUsage(upgraded, rest)
	default:
		ok = !anyUsage().MatchString(message)
		l.message = message
		l.parseMessage(message)
	}
	return l, ok && validNames(l.vendor, l.server, l.feature, l.user, l.host)
}

func cutWord(text string) (word, rest string) {
	word, rest, _ = strings.Cut(strings.TrimSpace(text), " ")
	return word, strings.TrimSpace(rest)
}

// validNames reports whether the cluster accepts all of the names.
func validNames(names ...string) bool {
	for _, name := range names {
		if name != "" && decode.CheckName("name", name) != nil {
			return false
		}
	}
	return true
}

func parseClock(text string) (time.Duration, bool) {
	t, err := time.Parse(time.TimeOnly, text)
	h, m, s := t.Clock()
	return time.Duration(h*3600+m*60+s) * time.Second, err == nil
}

// firstYear rejects dates from before FlexNet existed, which come from a clock that was not set.
const firstYear = 1988

// parseStamp returns zero if the text is not an ISO 8601 time with an offset.
func parseStamp(text string) time.Time {
	if !strings.Contains(text, "T") {
		return time.Time{}
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05Z0700"} {
		if t, err := time.Parse(layout, text); err == nil && t.Year() >= firstYear {
			return t.Truncate(time.Second)
		}
	}
	return time.Time{}
}

// parseDate returns zero if the text is not a date.
func parseDate(text string) time.Time {
	layout := "1/2/2006"
	switch {
	case strings.Contains(text, ":"):
		return time.Time{}
	case strings.Contains(text, "-"):
		layout = time.DateOnly
	case strings.Contains(text, " "):
		layout = "Jan 2 2006"
	}
	if t, err := time.Parse(layout, text); err == nil && t.Year() >= firstYear {
		return t
	}
	return time.Time{}
}

var (
	seatCount  = lazyregexp.New(`\((\d+) licenses?\)`)
	seatChange = lazyregexp.New(`\((\d+) *-> *(\d+) licenses?\)`)
	anyUsage   = lazyregexp.New(`^[A-Z_]+: +"[^"]+" +[^@]+@\S`)
	errorCode  = lazyregexp.New(`\((-\d+),\d+`)
)

// parseUsage parses `"FEATURE" USER@HOST` and the remarks that follow it.
func (l *line) parseUsage(k kind, text string) bool {
	text, quoted := strings.CutPrefix(text, `"`)
	feature, text, closed := strings.Cut(text, `"`)
	text = strings.TrimSpace(text)
	if strings.HasPrefix(text, "(") { // UNSUPPORTED lines name the kind of connection
		_, text, _ = strings.Cut(text, ")")
	}
	// A user name can contain spaces and "@", and a host name contains neither.
	at := strings.IndexByte(text, '@')
	if !quoted || !closed || feature == "" || at < 0 || l.vendor == "" {
		return false
	}
	word, remarks, _ := strings.Cut(text[at:], " ")
	last := strings.LastIndexByte(word, '@')
	l.kind, l.count = k, 1
	l.holder = holder{feature, strings.TrimSpace(text[:at+last]), word[last+1:]}
	remarks, verbose, _ := strings.Cut(remarks, "^^^")
	l.grouped = isGrouped(verbose)
	if k == upgraded {
		m := seatChange().FindStringSubmatch(remarks)
		if m == nil {
			return false
		}
		l.before = parseCount(m[1])
		l.count = parseCount(m[2])
		return l.before > 0 && l.count > 0
	}
	if !strings.Contains(remarks, "(") && k != denied {
		return true
	}
	if m := seatCount().FindStringSubmatch(remarks); m != nil {
		l.count = parseCount(m[1])
	}
	switch k {
	case denied:
		l.reason = denialReason(remarks)
	case in:
		l.reason = endReason(remarks)
	}
	return l.count > 0
}

// parseCount returns 0 if the text is not a valid number of seats.
func parseCount(text string) int32 {
	n, err := strconv.Atoi(text)
	if err != nil || n > lease.MaxCount {
		return 0
	}
	return int32(n)
}

// isGrouped returns the last of the fields that a verbose log appends, which FlexNet calls is_dup_group.
func isGrouped(verbose string) bool {
	const minFields = 12 // there are 13, but the project can be empty
	fields, _, closed := strings.Cut(verbose, "^^^")
	list := strings.Fields(fields)
	return closed && len(list) >= minFields && list[len(list)-1] == "1"
}

func denialReason(remarks string) string {
	if m := errorCode().FindStringSubmatch(remarks); m != nil {
		code, _ := strconv.Atoi(m[1])
		return cmp.Or(flexnet.ReasonOf(code), otherReason)
	}
	if strings.Contains(remarks, "Licensed number of users already reached") {
		return string(lease.NoSeats)
	}
	return otherReason
}

// daemonStopped is the reason for a checkout that ended together with its vendor daemon.
var daemonStopped = lease.ReleasedMissedHeartbeat.String()

func endReason(remarks string) string {
	switch {
	case strings.Contains(remarks, "(INACTIVE)"):
		return lease.ReleasedTimeout.String()
	case strings.Contains(remarks, "(USER_REMOVED)"):
		return lease.ReleasedByAdmin.String()
	case strings.Contains(remarks, "(SHUTDOWN)"):
		return daemonStopped
	}
	return ""
}

var (
	lmgrdStarted  = lazyregexp.New(`(?i)^FLEX(?:net Licensing|lm) \(.*\) started on (\S+) .*\((\d+/\d+/\d+)\)$`)
	lmgrdStarts   = lazyregexp.New(`^(?:Started|REStarted|Restarted) (\S+) \(`)
	lmgrdSawExit  = lazyregexp.New(`^(\S+) exited with status `)
	vendorStarted = lazyregexp.New(`(?i)^FLEX(?:net Licensing|lm) version `)
	// Other dates in a log, such as the time of the last reread, are not the date of their line.
	datedMessage = lazyregexp.New(`^(?:\(@\S+-SLOG@\) (?:Start-Date|Time)|Server's System Date and Time): +\w+ (\w+) +(\d+) (\d+) (\d+:\d+:\d+)`)
)

// parseMessage recognizes dates, starts and exits. "Server started on" is not taken as a start, because a vendor daemon
// can also write that when it rereads its license file.
func (l *line) parseMessage(message string) {
	if m := datedMessage().FindStringSubmatch(message); m != nil {
		// A daemon repeats its start date in later summaries.
		if clock, ok := parseClock(m[4]); ok && (clock-l.clock).Abs() <= time.Second {
			l.date = parseDate(strings.Join(m[1:4], " "))
		}
	} else if l.vendor != "" {
		if strings.HasPrefix(message, "EXITING DUE TO SIGNAL") || strings.HasPrefix(message, "EXITING WITH CODE") {
			l.kind = exited
		} else if vendorStarted().MatchString(message) {
			l.kind = started
		}
	} else if m := lmgrdStarted().FindStringSubmatch(message); m != nil {
		l.kind = started
		l.server = m[1]
		l.date = parseDate(m[2])
	} else if m := lmgrdStarts().FindStringSubmatch(message); m != nil {
		l.kind, l.vendor = started, m[1]
	} else if m := lmgrdSawExit().FindStringSubmatch(message); m != nil {
		l.kind, l.vendor = exited, m[1]
	}
}
