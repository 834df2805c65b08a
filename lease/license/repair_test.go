package license

import (
	"maps"
	"strings"
	"testing"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
)

func encoded(t *testing.T, e encoding.Encoding, text string) string {
	t.Helper()
	out, err := encoding.ReplaceUnsupported(e.NewEncoder()).String(text)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// resaved returns variants of a text with the encodings and whitespace that editors, shells and web pages introduce.
func resaved(t *testing.T, text string) map[string]string {
	forms := map[string]string{
		"a space after the first line": strings.Replace(text, "\n", " \n", 1),
		"trailing spaces and tabs":     strings.ReplaceAll(text, "\n", " \t\n"),
		"indented":                     "    " + strings.ReplaceAll(text, "\n", "\n    "),
		"no-break spaces":              strings.ReplaceAll(text, " ", "\u00a0") + "\u00a0",
		"zero-width spaces":            "\u200b" + text + "\u200b",
	}
	for how, file := range savedAs(text) {
		forms[how] = string(file)
	}
	return forms
}

// recoded returns variants of a text whose encoding only a signature can confirm.
func recoded(t *testing.T, text string) map[string]string {
	return map[string]string{
		"UTF-16 LE without a byte order mark": encoded(t, unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM), text),
		"UTF-16 BE without a byte order mark": encoded(t, unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM), text),
		"Windows-1252":                        encoded(t, charmap.Windows1252, text),
		"Windows-1252 with no-break spaces":   encoded(t, charmap.Windows1252, strings.ReplaceAll(text, "\n", "\u00a0\r\n")),
		"Windows-1252, indented":              encoded(t, charmap.Windows1252, strings.ReplaceAll(text, "\n", "\n  ")),
		"Latin-1, which has no em dash":       encoded(t, charmap.ISO8859_1, strings.ReplaceAll(text, "—", "?")),
	}
}

var sampleWithUmlauts = strings.Replace(sample, "tenant: default\n", "tenant: default\ncustomer: Müller à Zürich\n", 1)

func TestSigningIgnoresEncodingAndWhitespaceChangesMadeByEditors(t *testing.T) {
	signer, _ := keyPair(t, "acme")
	want := signedUnchecked(t, sampleWithUmlauts, signer)
	for how, document := range resaved(t, sampleWithUmlauts) {
		if got, err := Sign([]byte(document), signer); err != nil || string(got) != string(want) {
			t.Errorf("%s: %v\n%s", how, err, got)
		}
	}
	for how, document := range recoded(t, sampleWithUmlauts) {
		if _, err := Sign([]byte(document), signer); err == nil || !strings.Contains(err.Error(), "save it as UTF-8") {
			t.Errorf("%s: %v", how, err)
		}
	}
}

func TestLicenseReencodedByAnEditorVerifiesAndIsStoredInItsOriginalForm(t *testing.T) {
	signer, trusted := keyPair(t, "acme")
	file := string(signed(t, sampleWithUmlauts, signer))
	forms := resaved(t, file)
	maps.Copy(forms, recoded(t, file))
	forms["empty lines at the top"] = "\r\n\r\n" + file
	forms["wrapped signature line"] = strings.Replace(file, "— acme ", "— acme\n", 1)
	for _, dash := range []string{"-", "--", "?", "???"} {
		forms["em dash replaced by "+dash] = strings.Replace(file, "—", dash, 1)
	}
	for _, page := range []*charmap.Charmap{charmap.CodePage437, charmap.CodePage850, charmap.Windows1252} {
		misread, _ := page.NewDecoder().String(file)
		forms["redirected by PowerShell with "+page.String()] = string(savedAs(misread)["UTF-16 little-endian"])
	}
	for how, form := range forms {
		if l, err := Verify([]byte(form), []string{trusted}); err != nil || string(l.Text) != file {
			t.Errorf("Verify, %s: %v\n%s", how, err, l.Text)
		}
		if l, by, err := Inspect([]byte(form)); err != nil || by == "" || string(l.Text) != file {
			t.Errorf("Inspect, %s: signed by %q, %v", how, by, err)
		}
	}
	forged := strings.Replace(file, "count: 10", "count: 90", 1)
	forms = resaved(t, forged)
	maps.Copy(forms, recoded(t, forged))
	for how, form := range forms {
		if _, err := Verify([]byte(form), []string{trusted}); CodeOf(err) != BadSignature {
			t.Errorf("a forged count, %s: %v", how, err)
		}
	}
}

func TestVerifyErrorMentionsTheEncodingIfAnEditorCorruptedNonASCIIText(t *testing.T) {
	signer, trusted := keyPair(t, "acme")
	file := string(signed(t, strings.Replace(sample, "order 4711", "Müller, Москва", 1), signer))
	for _, page := range []*charmap.Charmap{charmap.Windows1252, charmap.Windows1251, charmap.MacintoshCyrillic} {
		if _, err := Verify([]byte(encoded(t, page, file)), []string{trusted}); err == nil || !strings.Contains(err.Error(), "encoding") {
			t.Errorf("%v: %v", page, err)
		}
	}
}

func TestLineNumbersInParseErrorsCountLeadingEmptyLines(t *testing.T) {
	_, err := Parse([]byte("\n\n" + strings.Replace(sample, "count: 10", "count: ten", 1)))
	if err == nil || !strings.HasPrefix(err.Error(), "line 13, column 8: count") {
		t.Error(err)
	}
}

func TestEmptyFileIsReportedAsEmpty(t *testing.T) {
	_, parseErr := Parse([]byte(utf8BOM + "\r\n"))
	_, verifyErr := Verify(nil, nil)
	for _, err := range []error{parseErr, verifyErr} {
		if err == nil || !strings.Contains(err.Error(), "the file is empty") {
			t.Error(err)
		}
	}
}

func TestKeysWorkAfterEditorsChangeTheirEncoding(t *testing.T) {
	signer, trusted := keyPair(t, "acme")
	file := signed(t, sample, signer)
	for how, key := range resaved(t, signer+"\n") {
		if got, err := Sign([]byte(sample), key); err != nil || string(got) != string(file) {
			t.Errorf("private key, %s: %v", how, err)
		}
	}
	for how, key := range resaved(t, trusted+"\n") {
		if _, err := Verify(file, []string{key}); err != nil {
			t.Errorf("public key, %s: %v", how, err)
		}
	}
}
