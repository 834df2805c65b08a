package plaintext

import "testing"

func TestDecodeConvertsKnownEncodingsToUTF8(t *testing.T) {
	for data, want := range map[string]string{
		"":                           "",
		"Größe":                      "Größe",
		"\xef\xbb\xbfGröße":          "Größe",
		"\xff\xfej\x00\xf6\x00":      "jö",
		"\xfe\xff\x00j\x00\xf6":      "jö",
		"j\x00\xf6\x00":              "jö",
		"\x00j\x00\xf6":              "jö",
		"Gr\xf6\xdfe \x97 5 \x80":    "Größe — 5 €",
		"\xa0\xa0\xa0\xa0\xc9ric":    "\u00a0\u00a0\u00a0\u00a0Éric",
		"\xc8\xe2\xe0\xed":           "\xc8\xe2\xe0\xed", // Windows-1251
		"jörg j\xf6rg":               "jörg j\xf6rg",
		"no such byte in 1252: \x81": "no such byte in 1252: \x81",
	} {
		if got := Decode([]byte(data)); got != want {
			t.Errorf("%q = %q, want %q", data, got, want)
		}
	}
}

func TestTrimLinesNormalizesWhitespaceAndLineEndings(t *testing.T) {
	for text, want := range map[string]string{
		" a \r\n\t\r\r\nb\u00a0c\u00a0\n\x1a": "a\n\nb c\n",
		"a\rb\r":                              "a\nb\n",
		"a\rb\n":                              "a\rb\n",
		"a\u200b\xff \n":                      "a\xff\n",
	} {
		if got := TrimLines(text); got != want {
			t.Errorf("%q = %q, want %q", text, got, want)
		}
	}
}

func TestValueTrimsOnlyTheWhitespaceAroundASecret(t *testing.T) {
	const secret = "p\xe4ss\u00a0word"
	if got := Value([]byte("\ufeff " + secret + "\u00a0\u200b\r\n")); got != secret {
		t.Errorf("got %q", got)
	}
}
