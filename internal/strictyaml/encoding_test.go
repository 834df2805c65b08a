package strictyaml

import (
	"strings"
	"testing"
)

func TestDecodeHandlesLegacyEncodingsAndLineEndings(t *testing.T) {
	for text, want := range map[string]string{
		"# B\xfcro\nname: jörg # \xfc\n":                       "jörg",
		"# one\nname: j\xf6rg # two\n":                         "f:2:8: the file contains a character that is not UTF-8",
		"# \xc8\xe2\xe0\xed\nname: ann\n":                      "ann",
		"# one\nname: \xc8\xe2\xe0\xed # two\n":                "f:2:7: the file contains a character that is not UTF-8",
		"# jörg\nname: \"a # \xf6\"\n":                         "f:2:12: the file contains a character that is not UTF-8",
		"n\x00ame":                                             "f:1:2: the file contains a character that is not UTF-8",
		"name:\u00a0ann\u00a0\u00a0b\u00a0lee\u00a0#\u00a0c\n": "ann\u00a0\u00a0b\u00a0lee",
		"name\u00a0:\u00a0\"\u00a0ann\\\"\u200b\"\n":           "\u00a0ann\"\u200b",
		"name: '\u00a0ann'\n":                                  "\u00a0ann",
		"# one\r\n# two\r\nnme: x\r\n":                         "f:3:1: unknown key",
		"name:\n\t- ann\n":                                     "f:2:1: the line is indented with a tab",
		"# one\rname: ann\r":                                   "ann",
	} {
		var doc struct {
			Name string `yaml:"name"`
		}
		_, problem := Decode([]byte(text), &doc)
		got := doc.Name
		if problem != nil {
			got = problem.Line("f")
		}
		if got != want && (problem == nil || !strings.HasPrefix(got, want)) {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}

func TestDecodeResolvesAnchorsAndMergeKeys(t *testing.T) {
	type section struct {
		Name string `yaml:"name"`
		Size int    `yaml:"size"`
	}
	var doc struct {
		First  section `yaml:"first"`
		Second section `yaml:"second"`
		Third  section `yaml:"third"`
	}
	if _, problem := Decode([]byte("first: &a {name: ann}\nsecond: *a\nthird:\n  <<: *a\n  size: 2\n"), &doc); problem != nil {
		t.Fatal(problem.Message)
	}
	if doc.Second != (section{Name: "ann"}) || doc.Third != (section{Name: "ann", Size: 2}) {
		t.Errorf("got %+v", doc)
	}
}
