// Package codepage reads text in a code page that the user names. It is separate from plaintext, so that the SDKs do not
// link the tables of all code pages.
package codepage

import (
	"cmp"
	"fmt"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/htmlindex"
)

// windowsNames has the names under which Windows users know the code pages that htmlindex lists under other names.
var windowsNames = map[string]string{"cp874": "windows-874", "cp932": "shift_jis", "cp936": "gbk", "cp949": "euc-kr", "cp950": "big5"}

// Parse returns the code page with the given name, or nil for an empty name.
func Parse(name string) (encoding.Encoding, error) {
	if name == "" {
		return nil, nil
	}
	e, err := htmlindex.Get(cmp.Or(windowsNames[strings.ToLower(name)], name))
	if err != nil {
		return nil, fmt.Errorf("%.40q is not a known code page: use a name such as cp1251, cp1252, gbk, big5, shift_jis or cp949", name)
	}
	const ascii = `(acme) OUT: "cad" ann@ws1`
	if text, _ := e.NewDecoder().String(ascii); text != ascii {
		return nil, fmt.Errorf("%.40q is not a code page: leave the setting out for UTF-16, which its byte order mark identifies", name)
	}
	return e, nil
}

// ServerLine converts a line that a license server wrote to UTF-8. The code page applies only if the line is not valid
// UTF-8, because each client sends its names in its own encoding. It is Windows-1252 if page is nil. If doubtful is true,
// the names in the line may be misspelled.
func ServerLine(line string, page encoding.Encoding) (text string, doubtful bool) {
	if utf8.ValidString(line) {
		return line, false
	}
	text, err := cmp.Or[encoding.Encoding](page, charmap.Windows1252).NewDecoder().String(line)
	if err != nil || strings.ContainsRune(text, utf8.RuneError) {
		return escapeBytes(line), true
	}
	return text, page == nil
}

// escapeBytes writes each byte that is not ASCII as %XX, so that different names stay different.
func escapeBytes(raw string) string {
	var text strings.Builder
	for _, b := range []byte(raw) {
		if b < utf8.RuneSelf {
			text.WriteByte(b)
		} else {
			fmt.Fprintf(&text, "%%%02X", b)
		}
	}
	return text.String()
}
