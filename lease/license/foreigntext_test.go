package license

import (
	"encoding/binary"
	"reflect"
	"strings"
	"testing"
	"unicode/utf16"
)

// savedAs returns a text with the encodings and line endings in which editors and shells save it.
func savedAs(text string) map[string][]byte {
	coded := func(order binary.AppendByteOrder) (file []byte) {
		for _, unit := range utf16.Encode([]rune("\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"))) {
			file = order.AppendUint16(file, unit)
		}
		return file
	}
	return map[string][]byte{
		"byte order mark":      []byte("\ufeff" + text),
		"CRLF":                 []byte(strings.ReplaceAll(text, "\n", "\r\n")),
		"CR":                   []byte(strings.ReplaceAll(text, "\n", "\r")),
		"UTF-16 little-endian": coded(binary.LittleEndian),
		"UTF-16 big-endian":    coded(binary.BigEndian),
	}
}

func TestFlexNetFilesAreReadInAnyCommonEncodingAndLineEnding(t *testing.T) {
	license := "# Müller GmbH\nSERVER n1 ANY\nFEATURE cad acme 1.0 permanent 5 \\\n\tNOTICE=\"Müller GmbH\" SIGN=1\nINCREMENT cad acme 1.0 permanent 2 SIGN=2\n"
	options := "# Who may what\nGROUP designers ann \\\n  jörg\nEXCLUDE cad USER eve\n"
	o := ImportOptions{ID: "L", Tenant: "default", Issued: day(2026, 2, 10)}
	want, err := ImportFlexNet([]Source{{Data: []byte(license)}}, o)
	if err != nil {
		t.Fatal(err)
	}
	for how, file := range savedAs(license) {
		if got, err := ImportFlexNet([]Source{{Data: file}}, o); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("a license file with %s: %v\n%s", how, err, importReport(got))
		}
	}
	rules, err := ParseOptions([]byte(options))
	if err != nil {
		t.Fatal(err)
	}
	for how, file := range savedAs(options) {
		if got, err := ParseOptions(file); err != nil || !reflect.DeepEqual(got, rules) {
			t.Errorf("an options file with %s: %v %+v", how, err, got)
		}
	}
}

// The vendor strings are "Moscow" and "Kazan" in Windows-1251. Only those non-ASCII bytes distinguish the lines.
func TestLinesThatDifferOnlyInLegacyEncodedTextAreBothImported(t *testing.T) {
	file := "INCREMENT cad acme 1.0 permanent 5 VENDOR_STRING=\"\xcc\xee\xf1\xea\xe2\xe0\" SIGN=1\n" +
		"INCREMENT cad acme 1.0 permanent 7 VENDOR_STRING=\"\xca\xe0\xe7\xe0\xed\xfc\" SIGN=2\n" +
		"INCREMENT mesh acme 1.0 permanent 5 VENDOR_STRING=\"\xcc\xee\xf1\xea\xe2\xe0\" SIGN=3\n" +
		"INCREMENT mesh acme 1.0 permanent 5 VENDOR_STRING=\"\xca\xe0\xe7\xe0\xed\xfc\" SIGN=4\n"
	m, err := ImportFlexNet([]Source{{Data: []byte(file)}}, ImportOptions{ID: "L", Tenant: "default", Issued: day(2026, 2, 10)})
	if err != nil {
		t.Fatal(err)
	}
	if n := m.Summary()[Imported]; n != 4 {
		t.Errorf("%d of 4 lines are imported:\n%s", n, importReport(m))
	}
}
