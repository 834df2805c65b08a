package cli

import (
	"bufio"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode"
)

// CSVWriter writes CSV that is safe to open in a spreadsheet. All CSV output of the commands goes through it.
type CSVWriter struct{ w *bufio.Writer }

func NewCSVWriter(w io.Writer) *CSVWriter { return &CSVWriter{bufio.NewWriter(w)} }

// Row writes one row. Cells of type string are escaped as text. Cells of other types, such as negative numbers, are not.
func (c *CSVWriter) Row(cells ...any) {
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
func (c *CSVWriter) Flush() error { return c.w.Flush() }

// formulaStart matches a formula sign wherever a spreadsheet may begin a cell. Quotes are not enough protection, because
// a spreadsheet that splits at semicolons ignores a quote that follows a comma.
var formulaStart = regexp.MustCompile(`(^|[;\t\r\n])([\p{Z}\v\f\x{feff}"]*[=+\-@＝＋－＠])`)

// spreadsheetText guards against CSV injection: clients choose their own names, and a spreadsheet could run a name as a
// formula. An apostrophe makes the spreadsheet treat what follows as text. The dashboard's csv.js has the same rule, and
// both are tested with testdata/csv-cases.json.
func spreadsheetText(text string) string {
	if text == "-" {
		return text
	}
	text = formulaStart.ReplaceAllString(text, "$1'$2")
	if strings.IndexAny(text, "\t\r\n") == 0 {
		return "'" + text
	}
	return text
}
