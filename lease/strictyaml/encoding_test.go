package strictyaml

import (
	"strings"
	"testing"
)

func TestCodePagesAndLineEndsGarbleNothing(t *testing.T) {
	for text, want := range map[string]string{
		"# B\xfcro\nname: jörg # \xfc\n": "jörg",
		"# one\nname: j\xf6rg # two\n":   "f:2:8: the file contains a character that is not UTF-8",
		"name: \"a # \xf6\"\n":           "f:1:12: the file contains a character that is not UTF-8",
		"n\x00a\x00":                     "f:1:2: the file contains a character that is not UTF-8",
		"# one\r\n# two\r\nnme: x\r\n":   "f:3:1: unknown key",
		"# one\rname: ann\r":             "ann",
	} {
		var doc struct {
			Name string `yaml:"name"`
		}
		_, problem := Decode([]byte(text), &doc)
		got := doc.Name
		if problem != nil {
			got = problem.Line("f")
		}
		if !strings.HasPrefix(got, want) {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}
