package plaintext

import "testing"

func TestUnicodeConvertsOnlyTextWithAByteOrderMark(t *testing.T) {
	for data, want := range map[string]string{
		"":                        "",
		"a":                       "a",
		"Größe":                   "Größe",
		"\xef\xbb\xbfGröße":       "Größe",
		"\xef\xbb\xbfGr\xf6\xdfe": "Gr\xf6\xdfe",
		"\xff\xfej\x00\xf6\x00":   "jö",
		"\xfe\xff\x00j\x00\xf6":   "jö",
		"j\x00\xf6\x00":           "j\x00\xf6\x00",
		"Gr\xf6\xdfe":             "Gr\xf6\xdfe",
	} {
		if got := Unicode([]byte(data)); got != want {
			t.Errorf("%q = %q, want %q", data, got, want)
		}
	}
}

func TestLineFeedsConvertsEachKindOfLineEnding(t *testing.T) {
	if got := LineFeeds("a\nb\r\nc\rd\r\r\ne\r\rf"); got != "a\nb\nc\nd\ne\n\nf" {
		t.Errorf("got %q", got)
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
