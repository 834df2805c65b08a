package productfile

import (
	"cmp"
	"fmt"
	"math/big"
	"strings"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/lease"
)

var (
	// amount splits a cell into the text before a number, the number, and the text after it. "100,-" is a whole amount.
	amount = lazyregexp.New(`^(\pL+\.|[^\d.,]*) *([\d.,'’ ]*\d)(?:[.,][-–]{1,2})? *(\D*)$`)
	// withPoint and withComma match a number that has that decimal separator. India groups by two digits.
	withPoint = lazyregexp.New(`^(\d*|[1-9]\d{0,2}(?:[,'’ ]\d{3})+|[1-9]\d?(?:,\d\d)+,\d{3})(?:\.(\d+))?$`)
	withComma = lazyregexp.New(`^(\d*|[1-9]\d{0,2}(?:[.'’ ]\d{3})+)(?:,(\d+))?$`)
)

// A number is a cell with its two possible values. A value is nil if the cell is invalid with that decimal separator.
type number struct {
	point, comma *big.Rat
	currency     string
}

func parseNumber(cell string) (n number) {
	m := amount().FindStringSubmatch(cell)
	if m == nil || len(cell) > lease.MaxNameLen {
		return number{}
	}
	for _, unit := range strings.Fields(strings.ToLower(m[1] + " " + m[3])) {
		unit = strings.TrimSuffix(unit, ".")
		if !isCurrency(unit) {
			return number{}
		}
		n.currency = unit
	}
	n.point = valueOf(withPoint().FindStringSubmatch(m[2]))
	n.comma = valueOf(withComma().FindStringSubmatch(m[2]))
	return n
}

func valueOf(match []string) *big.Rat {
	if match == nil {
		return nil
	}
	whole := strings.NewReplacer(",", "", ".", "", "'", "", "’", "", " ", "").Replace(match[1])
	value, _ := new(big.Rat).SetString("0" + whole + "." + match[2] + "0")
	return value
}

// parseCount is like parseNumber, but accepts only whole numbers without a currency.
func parseCount(cell string) number {
	n := parseNumber(cell)
	whole := func(value *big.Rat) *big.Rat {
		if value == nil || !value.IsInt() || n.currency != "" {
			return nil
		}
		return value
	}
	return number{point: whole(n.point), comma: whole(n.comma)}
}

// numberStyle is how a file writes numbers.
type numberStyle struct {
	delimiter rune
	// decimal is the decimal separator, or 0 if no number shows it. mixed is true if the numbers disagree.
	decimal  rune
	mixed    bool
	currency fileCurrency
}

func numberStyleOf(t *table) *numberStyle {
	var point, comma bool
	for _, r := range t.records {
		for _, n := range []number{parseNumber(t.cell(r, Price)), parseCount(t.cell(r, Seats))} {
			point = point || n.point != nil && n.comma == nil
			comma = comma || n.comma != nil && n.point == nil
		}
	}
	s := &numberStyle{delimiter: t.delimiter, mixed: point && comma}
	if point && !comma {
		s.decimal = '.'
	} else if comma && !point {
		s.decimal = ','
	}
	return s
}

// choose returns the value of a number, or nil if the cell is not a number.
func (s *numberStyle) choose(cell string, n number) (*big.Rat, error) {
	switch {
	case n.point == nil || n.comma == nil || n.point.Cmp(n.comma) == 0:
		return cmp.Or(n.point, n.comma), nil
	case s.decimal == '.':
		return n.point, nil
	case s.decimal == ',':
		return n.comma, nil
	}
	// The cell has one separator, and three digits after it. Currency formats do not have three decimal places. Spreadsheets
	// delimit with commas where the comma groups thousands, and with semicolons where it is the decimal separator.
	grouped, fraction := n.point, n.comma
	usualDelimiter := ','
	if n.comma.Cmp(n.point) > 0 {
		grouped, fraction = n.comma, n.point
		usualDelimiter = ';'
	}
	if !s.mixed && (n.currency != "" || s.delimiter == usualDelimiter) {
		return grouped, nil
	}
	return nil, fmt.Errorf("%.40q means different numbers in different countries: write %s or %s", cell, grouped.FloatString(0), fraction.FloatString(2))
}

// seats parses a seat count. The result is nil for an empty cell.
func (s *numberStyle) seats(cell string) (*int64, error) {
	if cell == "" {
		return nil, nil
	}
	value, err := s.choose(cell, parseCount(cell))
	if err != nil {
		return nil, err
	}
	if value == nil || value.Cmp(big.NewRat(lease.MaxSeats, 1)) > 0 {
		return nil, fmt.Errorf("%.40q is not a valid number of seats: write a whole number from 0 to %d, or leave the cell empty", cell, lease.MaxSeats)
	}
	return new(value.Num().Int64()), nil
}

// accountingZero is how the accounting format of a spreadsheet shows 0.
var accountingZero = lazyregexp.New(`^(\p{Sc} *-|- *\p{Sc})$`)

// cents parses a price, and rounds it to cents. The result is nil for an empty cell.
func (s *numberStyle) cents(cell string) (*int64, error) {
	if cell == "" {
		return nil, nil
	}
	if accountingZero().MatchString(cell) {
		return new(int64(0)), nil
	}
	n := parseNumber(cell)
	value, err := s.choose(cell, n)
	if err != nil {
		return nil, err
	}
	if value == nil || value.Cmp(big.NewRat(lease.MaxPrice, 1)) > 0 {
		return nil, fmt.Errorf("%.40q is not a valid price: write the yearly price of one seat, such as 1299.50, from 0 to %d", cell, int64(lease.MaxPrice))
	}
	if err := s.currency.addPrice(n.currency, cell); err != nil {
		return nil, err
	}
	cents := new(big.Rat).Mul(value, big.NewRat(100, 1))
	cents.Add(cents, big.NewRat(1, 2))
	return new(new(big.Int).Quo(cents.Num(), cents.Denom()).Int64()), nil
}
