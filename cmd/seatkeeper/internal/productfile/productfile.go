// Package productfile parses a list of purchased products from a CSV file, as spreadsheets save it in different
// countries. It performs no I/O.
package productfile

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/encoding"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/lease"
)

// MaxFile limits the size of a file.
const MaxFile = 8 << 20

// File is the content of a product file.
type File struct {
	Rows []Row
	// Notes describes what was ignored and how columns were read. Warnings describes what the data could not decide.
	Notes, Warnings []string
	table           *table
}

// Row is one order of a product. Its Vendor and Tenant are empty if the file does not name them.
type Row struct {
	lease.ProductChange
	Tenant string
	Line   int
}

// Errorf returns an error that names the line and the column of a cell.
func (f *File) Errorf(line int, c Column, format string, args ...any) error {
	place := fmt.Sprint("line ", line)
	if at, found := f.table.columns[c]; found {
		place += fmt.Sprintf(", column %d (%s)", at+1, f.table.header.cells[at])
	}
	return fmt.Errorf("%s: %s", place, fmt.Sprintf(format, args...))
}

// Parse parses a product file. It fails unless every row is valid. The code page applies to a file that is not
// Unicode. If it is nil, such a file is refused.
func Parse(data []byte, codePage encoding.Encoding) (*File, error) {
	t, err := readTable(data, codePage)
	if err != nil {
		return nil, err
	}
	f := &File{table: t}
	if len(t.ignored) > 0 {
		f.Notes = append(f.Notes, "ignored columns: "+strings.Join(t.ignored, ", "))
	}
	for _, header := range t.header.cells {
		if _, hasPrice := t.columns[Price]; hasPrice && affectsPrice(header) {
			f.Warnings = append(f.Warnings, fmt.Sprintf("the yearly price may be wrong, because the column %.40q was ignored: check that each price is what you pay for one year", header))
		}
	}
	var products, totals []record
	for i, r := range t.records {
		if t.isTotal(r, i == len(t.records)-1) {
			f.Notes = append(f.Notes, fmt.Sprintf("line %d is a total, and was ignored", r.line))
			totals = append(totals, r)
		} else {
			products = append(products, r)
		}
	}
	if len(products) == 0 {
		return nil, fmt.Errorf("the file has no products below its header in line %d", t.header.line)
	}
	if len(products) > lease.MaxProducts {
		return nil, fmt.Errorf("line %d: the file exceeds the limit of %d products", products[lease.MaxProducts].line, lease.MaxProducts)
	}
	numbers := numberStyleOf(t)
	dates := dateOrderOf(t, products, numbers.decimal == ',')
	for _, r := range products {
		row, err := f.parseRow(r, numbers, dates)
		if err != nil {
			return nil, err
		}
		f.Rows = append(f.Rows, row)
	}
	if f.hasTotalPrices(products, totals, numbers) {
		f.divideTotalPrices()
	}
	return f, nil
}

// VendorMayBeCompany reports whether the header leaves open if the vendors are vendor daemons or companies.
func (f *File) VendorMayBeCompany() bool {
	return !strings.Contains(strings.ToLower(f.table.cell(f.table.header, Vendor)), "daemon")
}

func (f *File) parseRow(r record, numbers *numberStyle, dates dateOrder) (row Row, err error) {
	t := f.table
	row = Row{Line: r.line, Tenant: t.cell(r, Tenant)}
	row.Name = strings.Join(strings.Fields(t.cell(r, Product)), " ")
	row.Vendor = t.value(r, Vendor)
	row.Server = t.value(r, Server)
	row.Features = splitFeatures(t.cell(r, Features))
	if _, named := t.columns[Product]; !named {
		row.Name = strings.Join(row.Features, " ")
	}
	if row.Name == "" {
		return row, f.Errorf(r.line, Product, "the product has no name: enter one, or delete the row")
	}
	if len(row.Features) == 0 {
		if strings.Contains(row.Name, " ") {
			return row, f.Errorf(r.line, Features, "%.80q has no features, and its name cannot be that of a feature: list them in the column \"features\"", row.Name)
		}
		row.Features = []string{row.Name}
	}
	for c, names := range [][]string{Product: {row.Name}, Features: row.Features, Vendor: {row.Vendor}, Server: {row.Server}} {
		for _, name := range names {
			if len(name) > lease.MaxNameLen || strings.ContainsFunc(name, unicode.IsControl) {
				return row, f.Errorf(r.line, Column(c), "%.40q must have at most %d bytes and no control characters", name, lease.MaxNameLen)
			}
		}
	}
	if row.Seats, err = numbers.seats(t.value(r, Seats)); err != nil {
		return row, f.Errorf(r.line, Seats, "%v", err)
	}
	if row.Cents, err = numbers.cents(t.value(r, Price)); err != nil && t.totalPrices {
		f.Warnings = append(f.Warnings, f.Errorf(r.line, Price, "the cell was ignored: %v", err).Error())
	} else if err != nil {
		return row, f.Errorf(r.line, Price, "%v", err)
	}
	if currency := t.value(r, Currency); row.Cents != nil {
		if err := numbers.currency.addColumn(currency); err != nil {
			return row, f.Errorf(r.line, Currency, "%v", err)
		}
	}
	if row.Renewal, err = dates.parse(t.value(r, Renewal)); err != nil {
		return row, f.Errorf(r.line, Renewal, "%v", err)
	}
	switch text := t.value(r, Named); strings.ToLower(text) {
	case "":
	case "yes", "y", "true", "x":
		row.Named = new(true)
	case "no", "n", "false":
		row.Named = new(false)
	default:
		return row, f.Errorf(r.line, Named, `%.40q does not say whether the seats are for named users: write "yes" or "no"`, text)
	}
	return row, nil
}

func splitFeatures(cell string) []string {
	words := strings.FieldsFunc(cell, func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(",;|、，", r) })
	return slices.DeleteFunc(words, func(word string) bool { return strings.Trim(word, "+/&-") == "" })
}

const totalWords = `(sub-?|grand )?totals?|sum|summe|gesamt(summe|ergebnis)?|zwischensumme|ergebnis|somme|sous-total|suma|summa|totale|totaal|razem|合計|合计`

var totalLabel = lazyregexp.New(`(?i)^(` + totalWords + `)([ :]|$)| (` + totalWords + `):?$`)

// isTotal reports whether a row adds up other rows. Such a row has a label such as "Total" in place of a product. The last
// row needs no label.
func (t *table) isTotal(r record, last bool) bool {
	name := t.cell(r, Product)
	features := t.cell(r, Features)
	switch {
	case t.value(r, Renewal) != "" && !totalLabel().MatchString(t.cell(r, Renewal)):
		return false
	case name != "" && features != "":
		return false
	case name != "" || features != "":
		return totalLabel().MatchString(name + features)
	}
	return last || slices.ContainsFunc(r.cells, totalLabel().MatchString)
}
