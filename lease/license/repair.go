package license

import (
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/internal/plaintext"
)

// This file undoes what editors, shells and mail programs do to a license file. No repair changes a file that is valid
// as it is. A wrong repair cannot forge a license, because only the repaired text is verified, parsed and stored.

// repair restores the plain spaces, LF line endings and signature lines of a file, and converts a file that was saved in
// a Windows code page to UTF-8. The second result reports a change of encoding that may have lost characters.
func repair(text string) (repaired string, recoded bool) {
	original := text
	text = fromCodePage(text)
	recoded = text != original || !utf8.ValidString(text)

	text = plaintext.TrimLines(strings.ReplaceAll(text, "\t", " "))
	text = strings.TrimRight(text, "\n") + "\n"

	start := max(0, len(text)-maxLineBytes)
	end := alteredSignature.ReplaceAllStringFunc(text[start:], func(line string) string {
		m := alteredSignature.FindStringSubmatch(line)
		recoded = recoded || m[1]+" " != signatureMark
		return "\n" + signatureMark + m[2] + " " + m[3]
	})
	return text[:start] + end, recoded
}

// alteredSignature matches a signature line that was wrapped, or whose em dash was replaced by a conversion to ASCII.
var alteredSignature = lazyregexp.New(`(?m)\n([-?\x{2013}\x{2014}\x{fffd}]{1,3}) (\w+)[ \n]([A-Za-z0-9+/]{91}=)$`)

// fromCodePage uses the em dash of the signature line to detect how a file was converted.
func fromCodePage(text string) string {
	if !utf8.ValidString(text) {
		if strings.Contains(text, "\n\x97 ") {
			return plaintext.Windows1252(text)
		}
		return plaintext.Decode([]byte(text))
	}
	// When PowerShell redirects a program's output to a file, it reads the UTF-8 bytes as text in the console's code
	// page. Some editors and mail programs do the same with Windows-1252.
	for _, page := range []*charmap.Charmap{charmap.CodePage437, charmap.CodePage850, charmap.Windows1252} {
		misread, _ := page.NewDecoder().String("\n" + signatureMark) // every byte decodes, so this cannot fail
		if !strings.Contains(text, misread) {
			continue
		}
		if original, err := page.NewEncoder().String(text); err == nil {
			return original
		}
		return strings.Replace(text, misread, "\n"+signatureMark, 1)
	}
	return text
}
