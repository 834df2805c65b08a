// Package plaintext undoes the changes that editors, shells, mail programs and web pages make to a text file, such as
// a different encoding or no-break spaces. It performs no I/O.
package plaintext

import (
	"fmt"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Unicode converts a file that has a byte order mark to UTF-8 without one. Any other file is returned as it is, even if
// it is not valid UTF-8. A file does not name its code page, and a wrong guess would silently change names.
func Unicode(data []byte) string {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), data) // invalid UTF-16 becomes U+FFFD, so this cannot fail
	return string(text)
}

// NotUTF8 is the message for a value that is Unreadable.
const NotUTF8 = "the file contains a character that is not UTF-8: save it as UTF-8"

// Unreadable returns the offset of the first character that shows a wrong encoding, or -1. That is an invalid byte, a NUL
// from UTF-16 without a byte order mark, or the U+FFFD that a decoder has put in place of an invalid byte.
func Unreadable(text string) int { return strings.IndexAny(text, "\x00\ufffd") }

// Check returns an error that names the first line that is Unreadable.
func Check(text string) error {
	if at := Unreadable(text); at >= 0 {
		return fmt.Errorf("line %d: %s", strings.Count(text[:at], "\n")+1, NotUTF8)
	}
	return nil
}

var lineEnds = strings.NewReplacer("\r\r\n", "\n", "\r\n", "\n", "\r", "\n")

// LineFeeds converts all line endings to LF, including a CRLF that was converted to CRLF a second time.
func LineFeeds(text string) string { return lineEnds.Replace(text) }

const (
	// otherSpaces are the no-break and typographic spaces.
	otherSpaces = "\u00a0\u2002\u2003\u2007\u2009\u202f\u3000"
	// zeroWidth holds the zero-width space, the word joiner, the byte order mark of a concatenated file and the DOS
	// end-of-file character.
	zeroWidth = "\u200b\u2060\ufeff\x1a"
)

// A Replacer is used because strings.Map would hide invalid UTF-8 from the caller.
var plainSpaces = func() *strings.Replacer {
	var pairs []string
	for _, r := range otherSpaces {
		pairs = append(pairs, string(r), " ")
	}
	for _, r := range zeroWidth {
		pairs = append(pairs, string(r), "")
	}
	return strings.NewReplacer(pairs...)
}()

// Spaces replaces no-break and typographic spaces with ordinary spaces, and removes characters that have no width.
func Spaces(text string) string { return plainSpaces.Replace(text) }

// TrimLines applies Spaces, removes the spaces and tabs around each line, and converts line endings to LF. A carriage
// return alone ends a line only if the text has no line feed. Line numbers do not change.
func TrimLines(text string) string {
	if !strings.Contains(text, "\n") {
		text = LineFeeds(text)
	}
	lines := strings.Split(Spaces(text), "\n")
	for i, line := range lines {
		lines[i] = strings.Trim(line, " \t\r")
	}
	return strings.Join(lines, "\n")
}

// Value returns the contents of a file that holds one value, such as a key or a password. It removes whitespace and
// invisible characters around the value. A secret keeps its bytes, even if they are not UTF-8.
func Value(data []byte) string {
	return strings.TrimSpace(strings.Trim(Unicode(data), " \t\r\n"+otherSpaces+zeroWidth))
}
