package cli

import (
	"bufio"
	"fmt"
	"io"
	"strings"
	"unicode"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
)

// printCSV prints the rows of a command's tables as CSV, and the text around them on stderr. If the command draws no
// table, the text is its result, and goes to stdout.
func (a *App) printCSV(draw func(*Table)) error {
	var text strings.Builder
	t := NewTable(&text)
	t.csv = &csvTables{w: newCSVWriter(a.Stdout)}
	draw(t)
	_ = t.Flush() // a strings.Builder cannot fail
	if !t.csv.started && text.Len() > 0 {
		if a.Flags["client.format"] == "csv" {
			a.Warnf("the output has no table, so it is not converted to csv")
		}
		_, err := io.WriteString(a.Stdout, text.String())
		return err
	}
	err := t.csv.w.Flush()
	for line := range strings.Lines(text.String()) {
		if line != "\n" {
			fmt.Fprint(a.Stderr, "seatkeeper: "+line)
		}
	}
	return err
}

// csvTables writes tables as CSV, with an empty line between them.
type csvTables struct {
	w       *csvWriter
	started bool // a row has been written
	ended   bool // the next row begins another table
}

func (c *csvTables) endTable() { c.ended = c.started }

func (c *csvTables) row(cells []any) {
	if c.ended {
		c.w.Row()
	}
	c.w.Row(cells...)
	c.started, c.ended = true, false
}

// csvWriter writes CSV that is safe to open in a spreadsheet. All CSV output of the commands goes through it.
type csvWriter struct{ w *bufio.Writer }

func newCSVWriter(w io.Writer) *csvWriter { return &csvWriter{bufio.NewWriter(w)} }

// Row writes one row. Cells of type string are escaped as text. Cells of other types, such as negative numbers, are not.
func (c *csvWriter) Row(cells ...any) {
	fields := make([]string, len(cells))
	for i, cell := range cells {
		text, isText := cell.(string)
		if isText {
			text = spreadsheetText(text)
		} else {
			text = fmt.Sprint(cell)
		}
		if strings.ContainsAny(text, ",;\t\r\n\"") || strings.IndexFunc(text, unicode.IsSpace) == 0 || text == `\.` { // `\.` ends PostgreSQL's COPY
			text = `"` + strings.ReplaceAll(text, `"`, `""`) + `"`
		}
		fields[i] = text
	}
	_, _ = c.w.WriteString(strings.Join(fields, ",") + "\n") // Flush reports any failure
}

// Flush writes the buffered rows, and returns the first error of any write.
func (c *csvWriter) Flush() error { return c.w.Flush() }

// formulaStart matches a formula sign wherever a spreadsheet may begin a cell. Quotes are not enough protection, because
// a spreadsheet that splits at semicolons ignores a quote that follows a comma.
var formulaStart = lazyregexp.New(`(^|[;\t\r\n])([\p{Z}\v\f\x{feff}"]*[=+\-@＝＋－＠])`)

// spreadsheetText guards against CSV injection: clients choose their own names, and a spreadsheet could run a name as a
// formula. An apostrophe makes the spreadsheet treat what follows as text. The dashboard's csv.js has the same rule, and
// both are tested with testdata/csv-cases.json.
func spreadsheetText(text string) string {
	if text == "-" {
		return text
	}
	text = formulaStart().ReplaceAllString(text, "$1'$2")
	if strings.IndexAny(text, "\t\r\n") == 0 {
		return "'" + text
	}
	return text
}
