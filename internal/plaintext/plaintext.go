// Package plaintext undoes the changes that editors, shells, mail programs and web pages make to a text file, such as
// a different encoding or no-break spaces. It performs no I/O.
package plaintext

import (
	"bytes"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
)

// UTF16Order reports whether text that begins with the given bytes is in UTF-16, and in which byte order. It recognizes
// UTF-16 without a byte order mark if the first two characters are in Latin-1.
func UTF16Order(data []byte) (order unicode.Endianness, ok bool) {
	switch unmarked := len(data) >= 4; {
	case bytes.HasPrefix(data, []byte("\xff\xfe")), unmarked && data[0] != 0 && data[1] == 0 && data[2] != 0 && data[3] == 0:
		return unicode.LittleEndian, true
	case bytes.HasPrefix(data, []byte("\xfe\xff")), unmarked && data[0] == 0 && data[1] != 0 && data[2] == 0 && data[3] != 0:
		return unicode.BigEndian, true
	}
	return order, false
}

// Unicode converts UTF-16 to UTF-8 and removes a leading byte order mark. Any other input is returned as it is, even if
// it is not valid UTF-8.
func Unicode(data []byte) string {
	order, ok := UTF16Order(data)
	if !ok {
		return strings.TrimPrefix(string(data), "\ufeff")
	}
	decoded, _ := unicode.UTF16(order, unicode.UseBOM).NewDecoder().Bytes(data) // invalid input becomes U+FFFD, so this cannot fail
	return string(decoded)
}

// Decode is like Unicode, but also converts text that appears to be in Windows-1252. If the result is not valid UTF-8,
// the encoding is unknown.
func Decode(data []byte) string {
	text := Unicode(data)
	if !utf8.ValidString(text) && isWestern(text) {
		return Windows1252(text)
	}
	return text
}

// Windows1252 converts text from that encoding to UTF-8.
func Windows1252(text string) string {
	decoded, _ := charmap.Windows1252.NewDecoder().String(text) // every byte decodes, so this cannot fail
	return decoded
}

// isWestern reports whether text that is not valid UTF-8 is likely to be in Windows-1252. A file does not name its
// code page, and a wrong guess would silently change names. Western European words rarely have three non-ASCII letters
// in a row, but Cyrillic, Greek and Asian words nearly always do. A file that is partly UTF-8 has no single encoding.
func isWestern(text string) bool {
	run := 0
	for i, r := range text {
		switch b := text[i]; {
		case b < utf8.RuneSelf, b == noBreakSpace1252:
			run = 0
		case r != utf8.RuneError, charmap.Windows1252.DecodeByte(b) == utf8.RuneError:
			return false
		default:
			run++
			if run == 3 {
				return false
			}
		}
	}
	return true
}

const (
	noBreakSpace1252 = 0xa0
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
		text = strings.ReplaceAll(text, "\r", "\n")
	}
	lines := strings.Split(Spaces(text), "\n")
	for i, line := range lines {
		lines[i] = strings.Trim(line, " \t\r")
	}
	return strings.Join(lines, "\n")
}

// Value returns the contents of a file that holds one value, such as a key or a password. It removes whitespace and
// invisible characters around the value. It never guesses a code page, because a secret must keep its bytes.
func Value(data []byte) string {
	return strings.TrimSpace(strings.Trim(Unicode(data), " \t\r\n"+otherSpaces+zeroWidth))
}
