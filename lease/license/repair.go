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

// repair restores the plain spaces, LF line endings and signature lines of a file. It also converts a signed file from
// another encoding, because the signature then proves the result. The second result reports a change of encoding that
// may have lost characters.
func repair(text string) (repaired string, recoded bool) {
	if converted := fromOtherEncoding(text); converted != text {
		if repaired, _ = repairLines(converted); strings.Contains(repaired, "\n"+signatureMark) {
			return repaired, true
		}
	}
	repaired, recoded = repairLines(text)
	return repaired, recoded || !utf8.ValidString(text)
}

func repairLines(text string) (repaired string, recoded bool) {
	text = plaintext.TrimLines(strings.ReplaceAll(text, "\t", " "))
	text = strings.TrimRight(text, "\n") + "\n"

	start := max(0, len(text)-maxLineBytes)
	end := alteredSignature().ReplaceAllStringFunc(text[start:], func(line string) string {
		m := alteredSignature().FindStringSubmatch(line)
		recoded = recoded || m[1]+" " != signatureMark
		return "\n" + signatureMark + m[2] + " " + m[3]
	})
	return text[:start] + end, recoded
}

// alteredSignature matches a signature line that was wrapped, or whose em dash was replaced by a conversion to ASCII.
var alteredSignature = lazyregexp.New(`(?m)\n([-?\x{2013}\x{2014}\x{fffd}]{1,3}) (\w+)[ \n]([A-Za-z0-9+/]{91}=)$`)

// fromOtherEncoding returns the most likely original of a signed file.
func fromOtherEncoding(text string) string {
	switch strings.IndexByte(text, 0) { // UTF-16 without a byte order mark
	case 0:
		text = plaintext.Unicode([]byte("\xfe\xff" + text))
	case 1:
		text = plaintext.Unicode([]byte("\xff\xfe" + text))
	}
	if !utf8.ValidString(text) {
		text, _ = charmap.Windows1252.NewDecoder().String(text) // every byte decodes, so this cannot fail
		return text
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
