package cli

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

func TestRangesCollapsesConsecutiveSeatNumbers(t *testing.T) {
	for want, list := range map[string][]int32{"": nil, "7": {7}, "1-2": {2, 1}, "1-3,7,9-10": {1, 2, 3, 7, 10, 9}} {
		if got := Ranges(list); got != want {
			t.Errorf("%v: %q, want %q", list, got, want)
		}
	}
}

func TestPluralUsesTheSingularOnlyForOne(t *testing.T) {
	for n, want := range []string{"0 seats", "1 seat", "2 seats"} {
		if got := Plural(n, "seat"); got != want {
			t.Errorf("Plural(%d) = %q, want %q", n, got, want)
		}
	}
}

// pieces records what is written, and the size of the largest write.
type pieces struct {
	text    strings.Builder
	largest int
}

func (p *pieces) Write(data []byte) (int, error) {
	p.largest = max(p.largest, len(data))
	return p.text.Write(data)
}

func TestYAMLIsConvertedInPiecesWithTheSameResult(t *testing.T) {
	const item = `{"id":"1","user":"no","note":"a\nb","seats":[1,2],"draw":{"of":[]}}`
	list := "[" + strings.Repeat(item+",", 999) + item + "]"
	for _, text := range []string{`{"a":1.5,"leases":` + list + `,"n":["x",[1],null],"none":[],"z":null}`, list, `{}`, `[]`, `"text"`, `null`, `{"é: \u0001":{"b":[1]}}`} {
		want, err := yaml.JSONToYAML([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		var got pieces
		a := &App{Stdout: &got, Flags: map[string]string{"client.format": "yaml"}}
		if err := a.Print(json.RawMessage(text), nil); err != nil || got.text.String() != string(want) {
			t.Errorf("%v\n%.300s\nwant\n%.300s", err, got.text.String(), want)
		}
		if got.largest > 8<<10 {
			t.Errorf("%d bytes were converted at once", got.largest)
		}
	}
}
