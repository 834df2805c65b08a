package license

import (
	"cmp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/internal/plaintext"
)

// This file splits FlexNet license and options files into logical lines, and splits each line into words. The only
// error detected here is an unclosed quote or brace. Each word records its position for use in messages.

// decodeText converts a file from another program to UTF-8 with LF line endings. Windows saves "Unicode" as
// UTF-16 with a byte order mark, and some files end their lines with CR alone.
func decodeText(file []byte) string {
	return invisible.Replace(plaintext.LineFeeds(plaintext.Unicode(file)))
}

// invisible removes byte order marks, DOS end-of-file characters and zero-width spaces, which come from concatenating
// files or copying from web pages.
var invisible = strings.NewReplacer("\ufeff", "", "\x1a", "", "\u200b", "")

// legacyText maps each invalid UTF-8 byte to a distinct character. In a file that uses an old code page, two lines may
// differ only in these bytes. Keeping the bytes distinct prevents the lines from being mistaken for duplicates.
// The serials of imported lines depend on this mapping, so it must not change.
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

// flexWord is one word of a logical line, with its quotes removed. KEY="a b" is a single word, and so is
// AUTH={ a b }.
type flexWord struct {
	text         string
	quoted       bool // part of the word was quoted
	line, column int
}

// flexLine is one logical line.
type flexLine struct {
	words      []flexWord
	line, last int // the first and last physical line
	// openLine and openColumn locate an unclosed quote or brace. They are 0 if there is none.
	openLine, openColumn int
	unclosed             string // "quote" or "brace"
	// The "cut" flag is set if the line ends in a backslash but no continuation line follows.
	cut bool
}

// flexLines splits a license file into logical lines, leaving out empty lines and comments. It also returns the number
// of comment lines.
func flexLines(file []byte) (lines []flexLine, comments int) {
	return cutLines(legacyText(decodeText(file)), (*flexLexer).nextOfLicense)
}

// cutLines splits text into logical lines. A "#" at the start of a word begins a comment. The callback returns the
// index of the physical line that continues the current line, or 0 if there is none.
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
			l.cut = l.read(physical[i], i+1)
			l.last = i + 1
			at := next(&l, physical)
			if at == 0 {
				break
			}
			i = at
		}
		l.endWord()
		if l.inQuote {
			l.openLine = l.quoteLine
			l.openColumn = l.quoteColumn
			l.unclosed = "quote"
		} else if l.inBraces {
			l.openLine = l.braceLine
			l.openColumn = l.braceColumn
			l.unclosed = "brace"
		}
		if len(l.words) == 0 { // a backslash alone
			l.words = []flexWord{{text: text, line: l.line, column: 1}}
		}
		lines = append(lines, l.flexLine)
	}
	return lines, comments
}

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

// nextOfOptions finds the continuation of a line that ends in a backslash. A line that starts another option is
// not a continuation.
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
	// The "directive" pattern matches the keywords that start a line of a license file.
	directive = lazyregexp.New(`(?i)^(SERVER|VENDOR|DAEMON|USE_SERVER|FEATURESET|FEATURE|INCREMENT|UPGRADE|PACKAGE)$`)
	// The "licensing" pattern matches a line that grants seats, even if the line is commented out or its keyword is
	// misspelled.
	licensing = lazyregexp.New(`(?i)^[\s#]*\w+\s+[^\s=]+\s+\w+\s+(([\d.]+\s+){1,2}(permanent|\d+-[a-z]{3}-\d+)\s|([\d.]+\s+)?COMPONENTS=)`)
	// attributeLike matches text that looks like license attributes. The pattern tells a continuation line apart from
	// email text around the license.
	attributeLike = lazyregexp.New(`(^|[\s\pZ])([A-Za-z][\w.]* ?=|(?i:supersede)\b|(BORROW|CAPACITY|[A-Z]+_[A-Z_]+)\b)|^[\s\pZ]*("|[[:xdigit:]]{8,}\b)`)
)

// minWords is the minimum number of words in each kind of line that grants seats.
var minWords = map[string]int{"FEATURE": 6, "INCREMENT": 6, "UPGRADE": 7, "PACKAGE": 4}

// nextOfLicense finds the continuation of a license line. Since version 7, FlexNet does not require a backslash, so a
// license line continues until the next license line starts. Any text after the last attribute is not part of the
// license line.
func (l *flexLexer) nextOfLicense(physical []string) int {
	least := 0
	if len(l.words) > 0 {
		least = minWords[strings.ToUpper(l.words[0].text)]
	}
	if least == 0 && !l.cut {
		return 0
	}
	next := 0
	unfinished := l.cut || l.inQuote || l.inBraces || len(l.words) < least
	for at := l.last; at < len(physical); at++ {
		text := physical[at]
		word := firstWord(text)
		// A quoted notice may continue with a word such as "Server".
		mayBeNotice := l.inQuote && (strings.Count(text, `"`)%2 != 0 || word != strings.ToUpper(word))
		switch {
		case len(l.words) >= least && licensing().MatchString(text):
			return 0
		case directive().MatchString(word) && !mayBeNotice:
			return 0
		case isSkipped(text):
			continue
		}
		next = cmp.Or(next, at)
		if unfinished || at < l.reaches {
			return next
		}
		if attributeLike().MatchString(text) {
			l.reaches = at
			return next
		}
	}
	return 0
}

type flexLexer struct {
	flexLine
	reaches                int // index of a later physical line that is known to be part of this logical line
	word                   strings.Builder
	in, quoted, inQuote    bool
	wordLine, wordColumn   int
	quoteLine, quoteColumn int
	inBraces               bool
	braceLine, braceColumn int
}

// takesBraces matches the keys whose value can be a list in braces. In any other value, a brace is an ordinary
// character.
var takesBraces = lazyregexp.New(`(?i)^(AUTH|SUPERSEDE_SIGN)=$`)

// read consumes one physical line and reports whether it ends in a backslash.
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
			l.inQuote = !l.inQuote
			if l.inQuote {
				l.quoteLine = number
				l.quoteColumn = column
			}
		case unicode.IsSpace(r) && !l.inQuote && !l.inBraces:
			l.endWord()
		case unicode.IsSpace(r):
			l.word.WriteByte(' ')
		default:
			if r == '{' && !l.inQuote && takesBraces().MatchString(l.word.String()) {
				l.inBraces = true
				l.braceLine = number
				l.braceColumn = column
			} else if r == '}' && !l.inQuote {
				l.inBraces = false
			}
			l.begin(number, column)
			l.word.WriteRune(r)
		}
	}
	if !l.inQuote && !l.inBraces {
		l.endWord()
	} else if !more {
		l.word.WriteByte(' ')
	}
	return more
}

func (l *flexLexer) begin(line, column int) {
	if !l.in {
		l.in = true
		l.wordLine = line
		l.wordColumn = column
	}
}

func (l *flexLexer) endWord() {
	if l.in {
		l.words = append(l.words, flexWord{text: l.word.String(), quoted: l.quoted, line: l.wordLine, column: l.wordColumn})
	}
	l.word.Reset()
	l.in = false
	l.quoted = false
}

// printable truncates text from an imported file and replaces unprintable characters, for use in a one-line message.
func printable(s string) string {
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
