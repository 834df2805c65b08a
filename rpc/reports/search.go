package reports

import (
	"strconv"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
)

// search is a list of search words that must all match. The words are in lower case and have no accents.
type search []string

func parseSearch(text string) (search, error) {
	text = strings.Join(strings.Fields(text), " ") // text pasted from a table contains tabs and newlines
	if err := decode.CheckName("search", text); err != nil {
		return nil, err
	}
	return strings.Fields(fold(text)), nil
}

// matches reports whether every search word equals the lease's handle or occurs in one of the given names. A handle of
// 0 is ignored.
func (s search) matches(handle lease.Handle, who lease.Principal, names ...string) bool {
	if len(s) == 0 {
		return true
	}
	text := fold(strings.Join(append(names, who.User, who.Host, who.Display, who.Project), " "))
	for _, word := range s {
		if !strings.Contains(text, word) && (handle == 0 || word != strconv.FormatUint(uint64(handle), 10)) {
			return false
		}
	}
	return true
}

// plainLetters replaces letters such as ß and ø, which Unicode normalization does not reduce to plain letters.
var plainLetters = strings.NewReplacer("ß", "ss", "æ", "ae", "œ", "oe", "ø", "o", "ł", "l", "đ", "d", "ð", "d", "þ", "th", "ı", "i", "ς", "σ")

// fold lowercases text and removes accents. Combining marks in other scripts, such as vowel signs, are kept.
func fold(text string) string {
	if !strings.ContainsFunc(text, func(r rune) bool { return r > unicode.MaxASCII }) {
		return strings.ToLower(text)
	}
	const firstAccent, lastAccent = '\u0300', '\u036f'
	return plainLetters.Replace(strings.Map(func(r rune) rune {
		if firstAccent <= r && r <= lastAccent {
			return -1
		}
		return unicode.ToLower(r)
	}, norm.NFKD.String(text)))
}
