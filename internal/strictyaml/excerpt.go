package strictyaml

import (
	"fmt"
	"reflect"
	"strings"
	"unicode/utf8"

	"github.com/goccy/go-yaml/token"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
)

// The "hidden" placeholder is shown instead of text that may be a secret.
const hidden = "***"

// keyForm matches keys and short values. Seatkeeper's secrets are longer, so the pattern does not
// match a secret that was pasted in the wrong place.
var keyForm = lazyregexp.New(`^[A-Za-z0-9_.-]{1,24}$`)

// Excerpt returns the line that contains a YAML token, with a caret under the token. Excerpts may be written to logs.
// If this kind of file can contain secrets, Excerpt therefore hides every value unless its key is known to be safe.
func Excerpt(tk *token.Token, of reflect.Type) string {
	first := tk
	for first.Prev != nil && first.Prev.Position.Line == tk.Position.Line {
		first = first.Prev
	}
	var line strings.Builder
	open := openKeys(of)
	shown := open == nil
	width := 0
	for t := first; t != nil && t.Position.Line == tk.Position.Line && t.Type != token.CommentType; t = t.Next {
		text, _, _ := strings.Cut(strings.TrimSpace(t.Origin), "\n")
		switch {
		case strings.Contains(text, "PRIVATE+KEY+"): // a private signing key, pasted in place of a public key or a path
			text = hidden
		case open == nil, t.Type > token.UnknownType && t.Type < token.CommentType: // punctuation, such as brackets and colons
		case t.Next != nil && t.Next.Type == token.MappingValueType:
			shown = open[t.Value]
			if !keyForm().MatchString(t.Value) {
				text = hidden
			}
		case !shown || t.Type == token.InvalidType:
			text = hidden
		}
		text = strings.Repeat(" ", max(0, t.Position.Column-1-width)) + text
		line.WriteString(text)
		width += utf8.RuneCountInString(text)
	}
	head := fmt.Sprintf("> %2d | ", tk.Position.Line)
	return head + line.String() + "\n" + strings.Repeat(" ", len(head)+tk.Position.Column-1) + "^"
}

// openKeys returns the keys whose values are safe to show, because they are not secret in any section of the file. It
// returns nil if this kind of file has no secret keys at all.
func openKeys(of reflect.Type) map[string]bool {
	open := map[string]bool{}
	secret := false
	eachKey(of, "", func(f reflect.StructField, name, _ string) {
		closed := f.Tag.Get("secret") != ""
		secret = secret || closed
		before, again := open[name]
		open[name] = !closed && f.Type.Kind() != reflect.Struct && (before || !again)
	})
	if !secret {
		return nil
	}
	return open
}
