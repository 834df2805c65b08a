package cli

import (
	"bufio"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/charmbracelet/x/ansi"
)

const (
	columnGap = 2
	// minWrapped is the narrowest that a column becomes by wrapping. Dates with times are that wide.
	minWrapped = 19
)

// Table writes text in aligned columns. If it has a width, it hides or wraps columns until the rows fit.
type Table struct {
	W         *tabwriter.Writer
	out       *bufio.Writer // tabwriter writes each cell and each gap separately
	width     int           // 0 if the width is unlimited
	rows      [][]string    // rows that have not been fitted yet
	secondary []string
	hidden    []string
	csv       *csvTables // if set, it receives the rows, and W receives only the text
}

// NewTable returns a table that prints all columns, however wide they are.
func NewTable(w io.Writer) *Table {
	out := bufio.NewWriter(w)
	return &Table{W: tabwriter.NewWriter(out, 0, 0, columnGap, ' ', 0), out: out}
}

// Text writes a line of plain text. Table rows above and below the text are aligned separately.
func (t *Table) Text(format string, args ...any) {
	if t.csv != nil {
		t.csv.endTable()
	}
	t.fit()
	t.W.Flush()
	fmt.Fprintf(t.W, format+"\n", args...)
	t.W.Flush()
	t.out.Flush()
}

// Secondary names the columns to hide, in this order, if the next rows are too wide.
func (t *Table) Secondary(headers ...string) { t.secondary = headers }

// Row writes one row. An empty cell is printed as a dash, so that tools such as awk can still split the columns.
func (t *Table) Row(cells ...any) {
	if t.csv != nil {
		t.csv.row(cells)
		return
	}
	row := make([]string, len(cells))
	for i, c := range cells {
		row[i] = fmt.Sprint(c)
		if row[i] == "" {
			row[i] = "-"
		} else if t.width > 0 {
			row[i] = Printable(row[i])
		}
	}
	if t.width > 0 {
		t.rows = append(t.rows, row)
	} else {
		fmt.Fprintln(t.W, strings.Join(row, "\t"))
	}
}

// Flush writes the remaining rows, and says how to see the columns that were hidden.
func (t *Table) Flush() error {
	t.fit()
	if len(t.hidden) > 0 {
		t.Text("(%s hidden; add -o wide to see all)", Plural(len(t.hidden), "column"))
	}
	t.W.Flush() // out keeps the error
	return t.out.Flush()
}

// column describes one column of the rows that are being fitted.
type column struct {
	index, width int
	header       string
	empty        bool // no row has a value
}

// fit writes the pending rows. While they are too wide, it hides the empty and the secondary columns, then wraps the
// widest columns, and finally hides columns from the right.
func (t *Table) fit() {
	if len(t.rows) == 0 {
		return
	}
	columns := measure(t.rows)
	excess := func() int {
		total := -columnGap
		for _, c := range columns {
			total += c.width + columnGap
		}
		return total - t.width
	}
	hide := func(i int) {
		if i >= 0 && excess() > 0 {
			t.hidden = append(t.hidden, columns[i].header)
			columns = slices.Delete(columns, i, i+1)
		}
	}
	for i := len(columns) - 1; i > 0; i-- {
		if columns[i].empty {
			hide(i)
		}
	}
	for _, header := range t.secondary {
		hide(slices.IndexFunc(columns, func(c column) bool { return c.header == header }))
	}
	for excess() > 0 {
		widest := &columns[0]
		for i := range columns {
			if columns[i].width > widest.width {
				widest = &columns[i]
			}
		}
		if widest.width <= minWrapped && len(columns) > 1 {
			hide(len(columns) - 1)
		} else {
			widest.width--
		}
	}
	for _, row := range t.rows {
		t.writeWrapped(row, columns)
	}
	t.rows, t.secondary = nil, nil
}

// measure returns the columns of the rows, at the width of their widest cell.
func measure(rows [][]string) (columns []column) {
	for r, row := range rows {
		for i, cell := range row {
			if i == len(columns) {
				columns = append(columns, column{index: i, header: cell, empty: len(rows) > 1})
			}
			columns[i].width = max(columns[i].width, ansi.StringWidth(cell))
			columns[i].empty = columns[i].empty && (r == 0 || cell == "-")
		}
	}
	return columns
}

// writeWrapped writes a row on as many lines as its longest cell needs. It pads the cells itself, because tabwriter
// does not know that some characters are two columns wide.
func (t *Table) writeWrapped(row []string, columns []column) {
	cells, height := make([][]string, len(columns)), 1
	for i, c := range columns {
		if c.index < len(row) {
			cells[i] = strings.Split(ansi.Hardwrap(ansi.Wordwrap(row[c.index], c.width, ","), c.width, false), "\n")
			height = max(height, len(cells[i]))
		}
	}
	for n := range height {
		var line strings.Builder
		for i, c := range columns {
			text := ""
			if n < len(cells[i]) {
				text = cells[i][n]
			}
			line.WriteString(text + strings.Repeat(" ", max(0, c.width-ansi.StringWidth(text))+columnGap))
		}
		fmt.Fprintln(t.W, strings.TrimRight(line.String(), " "))
	}
}
