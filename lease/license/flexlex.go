package license

import (
	"cmp"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	textunicode "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Reading FlexNet's licence and options files into logical lines of words. Nothing is judged
// here but the quotes; every word knows where it stands, so that what is said of it can be found.

// foreignText gives a file of another program in UTF-8 and in lines: Windows saves "Unicode" as
// UTF-16 with a mark, and some files end their lines with CR alone.
func foreignText(file []byte) string {
	decoded, _, err := transform.Bytes(textunicode.BOMOverride(transform.Nop), file)
	if err != nil { // never: what cannot be decoded becomes U+FFFD
		decoded = file
	}
	return plainLines.Replace(string(decoded))
}

// plainLines also drops what joined files and web pages leave in a text: marks of byte order, DOS's end
// of file, spaces without width.
var plainLines = strings.NewReplacer("\r\r\n", "\n", "\r\n", "\n", "\r", "\n", "\ufeff", "", "\x1a", "", "\u200b", "")

// legacyText keeps bytes that are no UTF-8 apart, as characters of their own: in an old code page
// two lines may differ in them alone, and both count.
func legacyText(text string) string {
	if utf8.ValidString(text) {
		return text
	}
	var b strings.Builder
	for len(text) > 0 {
		r, n := utf8.DecodeRuneInString(text)
		if r == utf8.RuneError && n == 1 {
			r = rune(text[0])
		}
		b.WriteRune(r)
		text = text[n:]
	}
	return b.String()
}

// flexWord is one word of a logical line. Quotes are taken off; a word of KEY="a b" is one.
type flexWord struct {
	text         string
	quoted       bool // some of it was in quotes
	line, column int
}

// flexLine is one logical line.
type flexLine struct {
	words      []flexWord
	line, last int // the first and last physical line
	// A quote that is not closed; 0: none.
	openLine, openColumn int
	// cut says that it ends in a backslash and nothing continues it.
	cut bool
}

// flexLines cuts a licence file into logical lines. Comments and empty lines are counted only.
func flexLines(file []byte) (lines []flexLine, comments int) {
	return cutLines(legacyText(foreignText(file)), (*flexLexer).nextOfLicence)
}

// cutLines cuts a text into logical lines. A # that begins a word begins a comment. next returns the
// index of the physical line that continues a line, or 0.
func cutLines(text string, next func(l *flexLexer, physical []string) int) (lines []flexLine, comments int) {
	physical := strings.Split(text, "\n")
	for i := 0; i < len(physical); i++ {
		text := strings.TrimSpace(physical[i])
		if isSkipped(text) {
			comments += min(len(text), 1)
			continue
		}
		l := flexLexer{flexLine: flexLine{line: i + 1}}
		for {
			l.cut, l.last = l.read(physical[i], i+1), i+1
			at := next(&l, physical)
			if at == 0 {
				break
			}
			i = at
		}
		l.endWord()
		if l.inQuote {
			l.openLine, l.openColumn = l.quoteLine, l.quoteColumn
		}
		if len(l.words) == 0 { // a backslash alone
			l.words = []flexWord{{text: text, line: l.line, column: 1}}
		}
		lines = append(lines, l.flexLine)
	}
	return lines, comments
}

// isSkipped reports whether a physical line is empty or a comment.
func isSkipped(text string) bool {
	text = strings.TrimSpace(text)
	return text == "" || text[0] == '#'
}

func firstWord(text string) string {
	for word := range strings.FieldsSeq(text) {
		return word
	}
	return ""
}

// nextOfOptions continues a line after a backslash, unless another option begins.
func (l *flexLexer) nextOfOptions(physical []string) int {
	for at := l.last; l.cut && at < len(physical); at++ {
		switch {
		case isSkipped(physical[at]):
		case beginsOption(physical[at], l.words):
			return 0
		default:
			return at
		}
	}
	return 0
}

var (
	// directive is the first word of a line of a licence file.
	directive = regexp.MustCompile(`(?i)^(SERVER|VENDOR|DAEMON|USE_SERVER|FEATURESET|FEATURE|INCREMENT|UPGRADE|PACKAGE)$`)
	// licensing is a line that grants something, also with a misspelt keyword or made a comment.
	licensing = regexp.MustCompile(`(?i)^[\s#]*\w+\s+[^\s=]+\s+\w+\s+(([\d.]+\s+){1,2}(permanent|\d+-[a-z]{3}-\d+)\s|([\d.]+\s+)?COMPONENTS=)`)
	// attributeLike tells the rest of a line from the text of the mail that it came in.
	attributeLike = regexp.MustCompile(`(^|[\s\pZ])([A-Za-z][\w.]* ?=|(?i:supersede)\b|(BORROW|CAPACITY|[A-Z]+_[A-Z_]+)\b)|^[\s\pZ]*("|[[:xdigit:]]{8,}\b)`)
)

// leastWords is how many words a line that grants something has at least.
var leastWords = map[string]int{"FEATURE": 6, "INCREMENT": 6, "UPGRADE": 7, "PACKAGE": 4}

// nextOfLicence continues a line until another one begins: FlexNet needs no backslash since its
// version 7. Only text after the last attribute is left out.
func (l *flexLexer) nextOfLicence(physical []string) int {
	least := 0
	if len(l.words) > 0 {
		least = leastWords[strings.ToUpper(l.words[0].text)]
	}
	if least == 0 && !l.cut {
		return 0
	}
	next, unfinished := 0, l.cut || l.inQuote || len(l.words) < least
	for at := l.last; at < len(physical); at++ {
		text := physical[at]
		switch word := firstWord(text); {
		case len(l.words) >= least && licensing.MatchString(text):
			return 0
		case directive.MatchString(word) && (!l.inQuote || strings.Count(text, `"`)%2 == 0 && word == strings.ToUpper(word)): // a notice may go on with "Server"
			return 0
		case isSkipped(text):
			continue
		}
		if next = cmp.Or(next, at); unfinished || at < l.reaches {
			return next
		}
		if attributeLike.MatchString(text) {
			l.reaches = at
			return next
		}
	}
	return 0
}

type flexLexer struct {
	flexLine
	reaches                int // index of a later physical line that is known to belong to it
	word                   strings.Builder
	in, quoted, inQuote    bool
	wordLine, wordColumn   int
	quoteLine, quoteColumn int
}

// read takes in one physical line; it says whether it ends in a backslash.
func (l *flexLexer) read(text string, number int) (more bool) {
	text = strings.TrimRightFunc(text, unicode.IsSpace)
	text, more = strings.CutSuffix(text, `\`)
	column := 0
	for _, r := range text {
		column++
		switch {
		case r == '#' && !l.in:
			return false
		case r == '"':
			l.begin(number, column)
			l.quoted = true
			if l.inQuote = !l.inQuote; l.inQuote {
				l.quoteLine, l.quoteColumn = number, column
			}
		case unicode.IsSpace(r) && !l.inQuote:
			l.endWord()
		case unicode.IsSpace(r):
			l.word.WriteByte(' ')
		default:
			l.begin(number, column)
			l.word.WriteRune(r)
		}
	}
	if !l.inQuote {
		l.endWord()
	} else if !more {
		l.word.WriteByte(' ')
	}
	return more
}

func (l *flexLexer) begin(line, column int) {
	if !l.in {
		l.in, l.wordLine, l.wordColumn = true, line, column
	}
}

func (l *flexLexer) endWord() {
	if l.in {
		l.words = append(l.words, flexWord{text: l.word.String(), quoted: l.quoted, line: l.wordLine, column: l.wordColumn})
	}
	l.word.Reset()
	l.in, l.quoted = false, false
}

// shown makes a piece of a foreign file fit to be shown in one line.
func shown(s string) string {
	const limit = 60
	s = strings.Map(func(r rune) rune {
		if r == utf8.RuneError || !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, s)
	if utf8.RuneCountInString(s) > limit {
		s = string([]rune(s)[:limit]) + "..."
	}
	return s
}
