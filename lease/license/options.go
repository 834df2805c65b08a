package license

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/plaintext"
	"github.com/seatkeeper/seatkeeper/lease"
)

// MaxOptionsBytes limits the size of an options file. The largest real files have a few thousand lines.
const MaxOptionsBytes = 1 << 20

// Fate is the result of importing one line of a third-party file.
type Fate string

// Possible results for a line.
const (
	Used      Fate = "used"     // the line becomes part of the policy
	NotUsed   Fate = "not used" // the keyword is known but has no effect in Seatkeeper
	Unknown   Fate = "unknown"  // the keyword is not recognized
	Malformed Fate = "wrong"    // the keyword is known but its arguments are invalid
)

// OptionsLine is the import report's entry for one logical line.
type OptionsLine struct {
	// Line and Column give the start of the line, or the position of the error in a malformed line. Both start
	// at 1, and Column counts characters.
	Line, Column int
	// Text is the line with single spaces between its words, truncated if it is long.
	Text string
	Fate Fate
	// Becomes describes the effect of the line, or what is wrong with it.
	Becomes string
}

// Options is a parsed FlexNet options file.
type Options struct {
	Policy lease.Policy
	// Lines are all lines that are neither empty nor comments, in order.
	Lines []OptionsLine
	// OfRule and OfGroup give the source line of each rule and group in Policy, as an index into Lines. For a group
	// that is defined on several lines, the first line is used.
	OfRule, OfGroup []int
}

// Count returns how many lines had the given import result.
func (o *Options) Count(f Fate) (n int) {
	for i := range o.Lines {
		if o.Lines[i].Fate == f {
			n++
		}
	}
	return n
}

// ParseOptions parses a FlexNet options file. Errors in individual lines are reported in Options.Lines. It
// returns an error only if the file is too large or is not text.
//
// Each line holds one option. A trailing backslash continues the line, "#" starts a comment, and quotes
// preserve spaces. Keywords and types are case-insensitive.
func ParseOptions(file []byte) (*Options, error) {
	if len(file) > MaxOptionsBytes {
		return nil, failf(TooLarge, "the options file has %d bytes, but the limit is %d", len(file), MaxOptionsBytes)
	}
	text := decodeText(file)
	r := optionsReader{groups: map[string]int{}}
	lines, _ := cutLines(text, (*flexLexer).nextOfOptions)
	for _, l := range lines {
		for _, w := range l.words {
			if plaintext.Unreadable(w.text) >= 0 {
				return nil, failAt(BadSyntax, w.line, w.column, plaintext.NotUTF8)
			}
		}
		r.line(l)
	}
	r.keepLastSettings()
	r.expandAllGroups()
	r.validate()
	if r.Count(Unknown) == len(r.Lines) && (len(r.Lines) > 0 || strings.TrimSpace(text) == "") {
		// The file is probably a failed export or the wrong file. Applying it would remove every rule.
		r.Lines = append(r.Lines, OptionsLine{
			Line:    1,
			Column:  1,
			Text:    wholeFile,
			Fate:    Malformed,
			Becomes: "the file contains no options: specify the vendor's options file",
		})
	}
	return &r.Options, nil
}

// wholeFile is shown instead of a line's text when a problem concerns the whole file.
const wholeFile = "(the whole file)"

// optionsReader turns lines into a policy and an import report.
type optionsReader struct {
	Options
	groups     map[string]int // index in Policy.Groups, by kind and name
	afterGroup bool           // the previous line lists group members
}

// option describes the rule that an options file keyword creates, and the arguments that the keyword takes.
type option struct {
	kind  lease.RuleKind
	parts string // one letter per argument: f (feature), n (number), s (seconds), w (type and name)
}

var options = map[string]option{
	"INCLUDE":           {lease.RuleInclude, "fw"},
	"INCLUDEALL":        {lease.RuleInclude, "w"},
	"EXCLUDE":           {lease.RuleExclude, "fw"},
	"EXCLUDEALL":        {lease.RuleExclude, "w"},
	"RESERVE":           {lease.RuleReserve, "nfw"},
	"MAX":               {lease.RuleMax, "nfw"},
	"LINGER":            {lease.RuleLinger, "fs"},
	"TIMEOUT":           {lease.RuleIdleTimeout, "fs"},
	"TIMEOUTALL":        {lease.RuleIdleTimeout, "s"},
	"MAX_OVERDRAFT":     {lease.RuleMaxOverdraft, "fn"},
	"INCLUDE_BORROW":    {lease.RuleIncludeBorrow, "fw"},
	"EXCLUDE_BORROW":    {lease.RuleExcludeBorrow, "fw"},
	"INCLUDEALL_BORROW": {lease.RuleIncludeBorrow, "w"},
	"EXCLUDEALL_BORROW": {lease.RuleExcludeBorrow, "w"},
	"MAX_BORROW_HOURS":  {lease.RuleMaxBorrow, "fn"},
	"BORROW_LOWWATER":   {lease.RuleBorrowLow, "fn"},
}

// notUsed maps FlexNet keywords that have no effect in Seatkeeper to an explanation.
var notUsed = map[string]string{
	"DEBUGLOG":                 "the debug log is set in the config file",
	"REPORTLOG":                "replaced by usage records: see seatkeeper usage",
	"NOLOG":                    "logging is configured in the config file; a FlexNet log without its IN, OUT or DENIED lines lacks the checkouts or denials that reports need",
	"MAX_CONNECTIONS":          "connections are limited in the config file",
	"AUTOMATIC_REREAD":         "not needed: license apply and policy apply take effect immediately",
	"DAEMON_SELECT_TIMEOUT":    "there is no vendor daemon",
	"MAX_CONSUMABLE":           "consumable licenses are not supported",
	"SUSPENDED_HOST":           "Seatkeeper has no equivalent setting",
	"TRANSIENT_LINGER_TIMEOUT": "Seatkeeper has no equivalent setting",
}

// Keywords with this prefix or suffix also have no effect in Seatkeeper.
const (
	notUsedPrefix = "ACTIVATION_"
	notUsedSuffix = "_ENTITLEMENT"
)

// maxShownLine limits how many characters of a line are quoted in a message. The limit is about two terminal lines.
const maxShownLine = 160

func (r *optionsReader) line(logical flexLine) {
	words := logical.words
	var text []string
	for _, w := range words {
		if strings.ContainsAny(w.text, " \t") || w.text == "" {
			text = append(text, `"`+w.text+`"`)
		} else {
			text = append(text, w.text)
		}
	}
	l := OptionsLine{Line: words[0].line, Column: words[0].column, Text: shorten(strings.Join(text, " "), maxShownLine), Fate: Used}
	fail := func(at flexWord, format string, args ...any) {
		l.Fate = Malformed
		l.Line = at.line
		l.Column = at.column
		l.Becomes = fmt.Sprintf(format, args...)
	}
	keyword := strings.ToUpper(words[0].text)
	option, known := options[keyword]
	why, idle := notUsed[keyword]
	isGroup := slices.Contains(groupKeywords, keyword)
	curly := slices.IndexFunc(words, func(w flexWord) bool { return strings.ContainsAny(w.text, "“”„") })
	switch {
	case logical.openLine != 0:
		fail(flexWord{line: logical.openLine, column: logical.openColumn}, "this %s is not closed: close it", logical.unclosed)
	case (known || isGroup) && curly >= 0:
		fail(words[curly], "a typographic quote would become part of the name: use a straight quote (\") instead")
	case keyword == "FQDN_MATCHING":
		r.hostMatching(&l, words, fail)
	case isGroup:
		r.group(&l, words, keyword == "HOST_GROUP", fail)
	case keyword == "GROUPCASEINSENSITIVE":
		r.foldCase(&l, words, fail)
	case known:
		r.rule(&l, option, words, fail)
	case idle:
		l.Fate = NotUsed
		l.Becomes = why
	case strings.HasPrefix(keyword, notUsedPrefix) || strings.HasSuffix(keyword, notUsedSuffix):
		l.Fate = NotUsed
		l.Becomes = "Seatkeeper does not support FlexNet activation"
	case mayRestrict(words):
		fail(words[0], "unknown option %s may be a mistyped restriction: correct the line, or comment it out with #", shorten(words[0].text, 40))
	case r.afterGroup:
		fail(words[0], "unknown option %s: if this line lists more group members, end the previous line with a backslash", shorten(words[0].text, 40))
	default:
		l.Fate = Unknown
		l.Becomes = fmt.Sprintf("unknown option %s", shorten(words[0].text, 40))
	}
	r.Lines = append(r.Lines, l)
	r.afterGroup = isGroup
}

type failure func(at flexWord, format string, args ...any)

func (r *optionsReader) group(l *OptionsLine, words []flexWord, hosts bool, fail failure) {
	what := "group"
	if hosts {
		what = "host group"
	}
	if len(words) < 2 {
		fail(words[0], "the name of the %s is missing", what)
		return
	}
	if i := slices.IndexFunc(words[2:], func(w flexWord) bool { return strings.Contains(w.text, ",") && !w.quoted }); i >= 0 {
		fail(words[2+i], "the comma would become part of a name: separate members with spaces")
		return
	}
	name := words[1].text
	at, known := r.groups[what+"\x00"+name]
	if !known {
		at = len(r.Policy.Groups)
		r.groups[what+"\x00"+name] = at
		r.Policy.Groups = append(r.Policy.Groups, lease.PolicyGroup{Name: name, Hosts: hosts})
		r.OfGroup = append(r.OfGroup, len(r.Lines))
	}
	g := &r.Policy.Groups[at]
	for _, w := range words[2:] {
		g.Members = append(g.Members, w.text)
	}
	l.Becomes = fmt.Sprintf("%s %s (members: %d)", what, shorten(name, 40), len(words)-2)
	if known {
		l.Becomes = fmt.Sprintf("adds %d to the members of %s %s (total: %d)", len(words)-2, what, shorten(name, 40), len(g.Members))
	}
}

func (r *optionsReader) foldCase(l *OptionsLine, words []flexWord, fail failure) {
	if len(words) != 2 {
		fail(words[0], "expected ON or OFF after the keyword")
		return
	}
	switch strings.ToUpper(words[1].text) {
	case "ON":
		r.Policy.FoldCase = true
		l.Becomes = "names are case-insensitive"
	case "OFF":
		r.Policy.FoldCase = false
		l.Becomes = "the names of groups and displays are case-sensitive; those of users, hosts and projects never are"
	default:
		fail(words[1], "%q is neither ON nor OFF", shorten(words[1].text, 40))
	}
}

func (r *optionsReader) rule(l *OptionsLine, o option, words []flexWord, fail failure) {
	x := lease.Rule{Kind: o.kind}
	rest := words[1:]
	take := func(what string) (flexWord, bool) {
		if len(rest) == 0 {
			fail(words[len(words)-1], "%s is missing at the end of the line", what)
			return flexWord{}, false
		}
		w := rest[0]
		rest = rest[1:]
		return w, true
	}
	for _, part := range o.parts {
		switch part {
		case 'f':
			w, ok := take("the feature")
			if !ok {
				return
			}
			var err error
			if x.Feature, err = selector(w); err != nil {
				fail(w, "%v", err)
				return
			}
		case 'n', 's':
			w, ok := take("the number")
			if !ok {
				return
			}
			n, err := strconv.Atoi(w.text)
			if err != nil || n < 0 || n > maxOptionNumber {
				fail(w, "%q is not a whole number from 0 to %d", shorten(w.text, 40), maxOptionNumber)
				return
			}
			if part == 'n' {
				x.Seats = n
			} else {
				x.Time = time.Duration(n) * time.Second
			}
		case 'w':
			kind, ok := take("the type (USER, HOST, DISPLAY, INTERNET, PROJECT, GROUP, HOST_GROUP)")
			if !ok {
				return
			}
			if x.Who.Type, ok = subjectType(kind.text); !ok {
				fail(kind, "%q is not a valid type: use USER, HOST, DISPLAY, INTERNET, PROJECT, GROUP or HOST_GROUP", shorten(kind.text, 40))
				return
			}
			name, ok := take("the name")
			if !ok {
				return
			}
			x.Who.Name = name.text
		}
	}
	if len(rest) > 0 {
		fail(rest[0], "unexpected extra word %q", shorten(rest[0].text, 40))
		return
	}
	if everyone[x.Who] && x.Kind != lease.RuleMax {
		fail(words[len(words)-1], "%s is valid only in a MAX rule: give a specific name, or use *", x.Who.Name)
		return
	}
	if everyone[x.Who] && x.Who != allGroups {
		x.Per = x.Who.Type
		x.Who = lease.Subject{}
	}
	l.Becomes = x.Explain()
	r.Policy.Rules = append(r.Policy.Rules, x)
	r.OfRule = append(r.OfRule, len(r.Lines))
}

// maxOptionNumber limits the numbers in an options file. A duration of this many seconds is about eleven days longer
// than any duration that a policy accepts.
const maxOptionNumber = 3_600_000

// validate checks the complete policy and reports each problem at its source line. Some problems, such as an
// undefined group, can be detected only after the whole file has been read.
func (r *optionsReader) validate() {
	for _, f := range r.Policy.Faults() {
		at := -1
		switch {
		case f.Rule >= 0:
			at = r.OfRule[f.Rule]
		case f.Group >= 0:
			at = r.OfGroup[f.Group]
		}
		if at < 0 {
			r.Lines = append(r.Lines, OptionsLine{Line: 1, Column: 1, Text: wholeFile, Fate: Malformed, Becomes: f.Message})
			continue
		}
		if l := &r.Lines[at]; l.Fate != Malformed {
			l.Fate = Malformed
			l.Becomes = strings.Replace(f.Message, "under groups", "by a GROUP or HOST_GROUP line", 1)
		}
	}
}

// shorten truncates s to at most the given number of characters and replaces unprintable ones.
func shorten(s string, most int) string {
	s = strings.Map(func(r rune) rune {
		if !strconv.IsPrint(r) {
			return '?'
		}
		return r
	}, s)
	if len([]rune(s)) <= most {
		return s
	}
	return string([]rune(s)[:most-1]) + "…"
}
