package strictyaml

import (
	"strings"
	"unicode/utf8"

	"github.com/goccy/go-yaml/lexer"
	"github.com/goccy/go-yaml/token"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/internal/plaintext"
)

// Text converts a file to the text that the YAML parser reads: UTF-8 with LF line endings and ordinary spaces.
func Text(data []byte) string {
	text := plaintext.LineFeeds(plaintext.Unicode(data)) // the parser counts a CRLF after a comment as two lines
	if plaintext.Spaces(text) == text {
		return text
	}
	return spacing().ReplaceAllStringFunc(text, func(match string) string {
		if utf8.RuneCountInString(match) > 1 {
			return match
		}
		return plaintext.Spaces(match)
	})
}

// spacing matches a single space or invisible character. YAML does not treat a no-break space as whitespace, so one
// that was pasted from a web page would become part of a key or name. The first three alternatives match the text in
// which such a character may be intended, so that it is kept.
var spacing = lazyregexp.New(`\B"(?:[^"\\\n]|\\.)*"` + // in double quotes
	`|\B'[^'\n]*'` + // in single quotes
	`|[^\pC\pZ:,\[{-](?:\p{Zs}+[^\pC\pZ:,\]}#])+` + // between the words of a value
	`|[\p{Zs}\p{Cf}\x1a]`)

// checkEncoding reports the first byte that is not valid UTF-8 text. The YAML parser would silently replace the byte,
// and a name that contains it would then never match. Invalid bytes are allowed in comments.
func checkEncoding(text string) *Problem {
	if plaintext.Unreadable(text) < 0 {
		return nil
	}
	comments := map[int]int{} // length of each line's comment, in characters
	for _, tk := range lexer.Tokenize(text) {
		if tk.Type == token.CommentType {
			comments[tk.Position.Line] = utf8.RuneCountInString(tk.Value)
		}
	}
	for i, line := range strings.Split(text, "\n") {
		if at := plaintext.Unreadable(line); at >= 0 && utf8.RuneCountInString(line[at:]) > comments[i+1] {
			return &Problem{Row: i + 1, Col: utf8.RuneCountInString(line[:at]) + 1, Message: plaintext.NotUTF8}
		}
	}
	return nil
}
