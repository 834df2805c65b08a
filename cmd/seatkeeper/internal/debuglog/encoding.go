package debuglog

import (
	"bytes"
	"cmp"
	"fmt"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"

	"github.com/seatkeeper/seatkeeper/internal/plaintext"
)

// windowsCodePages has the names under which Windows users know the code pages that htmlindex lists under other names.
var windowsCodePages = map[string]string{"cp874": "windows-874", "cp932": "shift_jis", "cp936": "gbk", "cp949": "euc-kr", "cp950": "big5"}

// ParseEncoding returns the code page with the given name, or nil for an empty name.
func ParseEncoding(name string) (encoding.Encoding, error) {
	if name == "" {
		return nil, nil
	}
	e, err := htmlindex.Get(cmp.Or(windowsCodePages[strings.ToLower(name)], name))
	if err != nil {
		return nil, fmt.Errorf("%.40q is not a known code page: use a name such as cp1251, cp1252, gbk, big5, shift_jis or cp949", name)
	}
	const ascii = `(acme) OUT: "cad" ann@ws1`
	if text, _ := e.NewDecoder().String(ascii); text != ascii {
		return nil, fmt.Errorf("%.40q is not a code page: leave the setting out for UTF-16, which is recognized without it", name)
	}
	return e, nil
}

// decodeLine converts a line to UTF-8. The code page may be nil. It applies only if the line is not valid UTF-8, because each
// client sends its names in its own encoding. If guessed is true, the names in the line may be misspelled.
func decodeLine(data []byte, codePage encoding.Encoding) (text string, guessed bool) {
	data = bytes.TrimRight(data, "\r\n")
	if !bytes.ContainsFunc(data, func(r rune) bool { return r < ' ' || r > '~' }) {
		return string(data), false
	}
	text = plaintext.Unicode(data)
	if !utf8.ValidString(text) {
		text, guessed = decodeCodePage(text, codePage)
	}
	return strings.ReplaceAll(plaintext.Spaces(text), "\t", " "), guessed
}

func decodeCodePage(raw string, codePage encoding.Encoding) (text string, guessed bool) {
	if codePage == nil {
		if text := plaintext.Decode([]byte(raw)); utf8.ValidString(text) {
			return text, true
		}
	} else if text, err := codePage.NewDecoder().String(raw); err == nil && !strings.ContainsRune(text, utf8.RuneError) {
		return text, false
	}
	return escapeBytes(raw), true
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
