package productfile

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
)

var (
	// A header such as "Annual cost" can mean one seat or all seats of a row, unless it also names the unit.
	costWord = lazyregexp.New(`(?i)cost|kosten`)
	unitWord = lazyregexp.New(`(?i)unit|seat|licen[sc]e|lizenz|einzel|stück`)
)

// isTotalPrice reports whether a header is that of a price once the word "total" is removed.
func isTotalPrice(header string) bool {
	c, _, ok := columnOf(strings.Replace(strings.ToLower(header), "total", "", 1))
	return ok && c == Price
}

// hasTotalPrices reports whether each price is that of all seats of its row. If the header does not say, another column or a
// total row decides. Otherwise it is the price of one seat, and the file gets a warning. A "price" is always that of one
// seat, and gets the warning only if the file's figures contradict that.
func (f *File) hasTotalPrices(products, totals []record, numbers *numberStyle) bool {
	t := f.table
	header := t.cell(t.header, Price)
	isCost := costWord().MatchString(header)
	if t.totalPrices || header == "" || unitWord().MatchString(header) {
		return t.totalPrices
	}
	amount := func(r record, at int) float64 {
		style := numberStyle{delimiter: numbers.delimiter, decimal: numbers.decimal, mixed: numbers.mixed}
		if at < len(r.cells) {
			if cents, _ := style.cents(r.cells[at]); cents != nil {
				return float64(*cents)
			}
		}
		return math.NaN()
	}
	var asTotals, asUnits float64
	var lacksSeats bool
	// These lists start with all columns, and keep those that have each row's price multiplied or divided by its seats.
	var multiplied, divided []int
	for at := range t.header.cells {
		multiplied = append(multiplied, at)
		divided = append(divided, at)
	}
	for i, row := range f.Rows {
		lacksSeats = lacksSeats || row.Cents != nil && row.Seats == nil
		if row.Cents == nil || row.Seats == nil {
			continue
		}
		cents, seats := float64(*row.Cents), float64(*row.Seats)
		asTotals += cents
		asUnits += cents * seats
		multiplied = slices.DeleteFunc(multiplied, func(at int) bool { return amount(products[i], at) != cents*seats })
		divided = slices.DeleteFunc(divided, func(at int) bool { return math.Round(cents/max(seats, 1)) != amount(products[i], at) })
	}
	hasTotal := func(sum float64) bool {
		return slices.ContainsFunc(totals, func(r record) bool { return amount(r, t.columns[Price]) == sum })
	}
	result := fmt.Sprintf(", which makes the yearly total %.2f", asUnits/100)
	looksLikeTotals := len(divided) > 0 || hasTotal(asTotals)
	switch {
	case asUnits == asTotals && lacksSeats && isCost:
		result = ""
	case asUnits == asTotals, len(multiplied) > 0, hasTotal(asUnits), !isCost && !looksLikeTotals:
		return false
	case isCost && looksLikeTotals:
		f.Notes = append(f.Notes, fmt.Sprintf(`the column %q was read as the cost of all seats of a row, because the file's own figures agree with that; `+
			`the yearly total is %.2f. If it is the price of one seat, name it "Unit cost"`, header, asTotals/100))
		return true
	}
	f.Warnings = append(f.Warnings, fmt.Sprintf(`the column %q was read as the price of one seat%s. `+
		`If it is the cost of all seats of a row, name it "Total cost"; otherwise name it "Unit cost"`, header, result))
	return false
}

// divideTotalPrices turns the cost of each row into the price of one seat.
func (f *File) divideTotalPrices() {
	for i := range f.Rows {
		switch row := &f.Rows[i]; {
		case row.Cents == nil:
		case row.Seats == nil || *row.Seats == 0:
			row.Cents = nil
			f.Warnings = append(f.Warnings, f.Errorf(row.Line, Price, "the cell was ignored, because the row has no seats to divide it by").Error())
		default:
			row.Cents = new((*row.Cents + *row.Seats/2) / *row.Seats)
		}
	}
}
