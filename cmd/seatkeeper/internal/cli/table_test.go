package cli

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/charmbracelet/x/ansi"
)

func drawAt(width int, draw func(*Table)) string {
	var out strings.Builder
	table := NewTable(&out)
	table.width = width
	draw(table)
	_ = table.Flush()
	return out.String()
}

func TestTooWideTableHidesEmptyColumnsFirstAndThenLowPriorityColumns(t *testing.T) {
	draw := func(t *Table) {
		t.Secondary("SINCE")
		t.Row("USER", "DISPLAY", "SINCE", "HOST")
		t.Row("ann", "", "2026-02-03", "ws1")
	}
	for width, want := range map[int]string{
		0:  "USER  DISPLAY  SINCE       HOST\nann   -        2026-02-03  ws1\n",
		31: "USER  DISPLAY  SINCE       HOST\nann   -        2026-02-03  ws1\n",
		30: "USER  SINCE       HOST\nann   2026-02-03  ws1\n(1 column hidden; add -o wide to see all)\n",
		21: "USER  HOST\nann   ws1\n(2 columns hidden; add -o wide to see all)\n",
	} {
		if got := drawAt(width, draw); got != want {
			t.Errorf("at width %d:\n%s\nwant:\n%s", width, got, want)
		}
	}
}

func TestRandomTablesFitTheWidthWithoutSilentlyDroppingText(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	letters := []rune("ab 世é,-")
	for range 500 {
		width, columns, written := 10+random.IntN(120), 1+random.IntN(8), ""
		got := drawAt(width, func(t *Table) {
			for range 3 {
				row := make([]any, columns)
				for i := range row {
					cell := []rune{'a'}
					for range random.IntN(40) {
						cell = append(cell, letters[random.IntN(len(letters))])
					}
					row[i], written = string(cell), written+string(cell)
				}
				t.Row(row...)
			}
		})
		rows, _, hidden := strings.Cut(got, "(")
		for line := range strings.Lines(rows) {
			if ansi.StringWidth(line) > width {
				t.Fatalf("a line is wider than %d:\n%s", width, got)
			}
		}
		if !hidden && strings.Count(rows, "世") != strings.Count(written, "世") {
			t.Fatalf("text is missing at width %d:\n%s", width, got)
		}
	}
}

func TestSimilarNamesAreSuggestedForAMistypedName(t *testing.T) {
	names := []string{"cad", "cam", "solver", "mesh"}
	for typed, want := range map[string][]string{"CAD": {"cad"}, "cax": {"cad", "cam"}, "sol": {"solver"}, "x": nil, "renderer": nil} {
		if got := Similar(typed, names); !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", typed, got, want)
		}
	}
}

type countedWrites struct{ calls, bytes int }

func (w *countedWrites) Write(p []byte) (int, error) {
	w.calls++
	w.bytes += len(p)
	return len(p), nil
}

func TestLongTableIsWrittenInLargePieces(t *testing.T) {
	const rows = 1000
	for _, width := range []int{0, 80} {
		var out countedWrites
		table := NewTable(&out)
		table.width = width
		for range rows {
			table.Row("ann", "ws1")
		}
		if err := table.Flush(); err != nil {
			t.Fatal(err)
		}
		if out.bytes != rows*len("ann  ws1\n") || out.calls > rows/100 {
			t.Errorf("at width %d, %d rows took %d writes for %d bytes", width, rows, out.calls, out.bytes)
		}
	}
}
