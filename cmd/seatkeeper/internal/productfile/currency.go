package productfile

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
)

const (
	currencyCodes = "usd eur gbp chf jpy cny cad aud nzd sek nok dkk pln czk huf ron inr brl mxn krw sgd hkd twd zar ils try"
	currencyNames = currencyCodes + " euro rmb kr zł kč ft fr sfr rs lei tl 円 元"
)

var currencySign = lazyregexp.New(`^[a-z]{0,3}\p{Sc}$`)

func isCurrency(unit string) bool {
	return currencySign().MatchString(unit) || slices.Contains(strings.Fields(currencyNames), unit)
}

// currencyOf returns the same name for the code and the sign of a common currency.
func currencyOf(unit string) string {
	unit = strings.ToLower(unit)
	return cmp.Or(map[string]string{"usd": "$", "us$": "$", "eur": "€", "euro": "€", "gbp": "£"}[unit], unit)
}

// codesOf returns the currencies that a lowercase code, sign or abbreviation can stand for. It returns none if it does not
// know the unit.
func codesOf(unit string) []string {
	if slices.Contains(strings.Fields(currencyCodes), unit) {
		return []string{unit}
	}
	return strings.Fields(map[string]string{
		"$": "usd cad aud nzd sgd hkd twd mxn brl", "us$": "usd", "€": "eur", "euro": "eur", "£": "gbp",
		"¥": "jpy cny", "rmb": "cny", "kr": "sek nok dkk",
	}[unit])
}

// fileCurrency checks that a file names only one currency.
type fileCurrency struct {
	// ofPrices is the first currency that a price has named, and ofColumn is the first in the currency column.
	ofPrices, ofColumn string
	// codes lists the currencies that fit all cells so far. A sign such as "$" fits several.
	codes []string
	// lastUnit is the code or sign that has last narrowed that list.
	lastUnit string
}

func (c *fileCurrency) addPrice(unit, cell string) error { return c.add(&c.ofPrices, unit, cell) }

func (c *fileCurrency) addColumn(cell string) error { return c.add(&c.ofColumn, cell, cell) }

// add compares a currency with the first one in its column, and with the codes that both columns allow.
func (c *fileCurrency) add(first *string, currency, cell string) error {
	if currency == "" {
		return nil
	}
	*first = cmp.Or(*first, currency)
	if currencyOf(currency) != currencyOf(*first) {
		return otherCurrency(cell, *first)
	}
	isSeparator := func(r rune) bool { return !unicode.In(r, unicode.Letter, unicode.Sc) }
	for unit := range strings.FieldsFuncSeq(strings.ToLower(currency), isSeparator) {
		codes := codesOf(unit)
		if len(codes) == 0 {
			continue
		}
		if c.codes != nil {
			codes = slices.DeleteFunc(codes, func(code string) bool { return !slices.Contains(c.codes, code) })
		}
		if len(codes) == 0 {
			return otherCurrency(cell, c.lastUnit)
		}
		if len(codes) != len(c.codes) {
			c.codes = codes
			c.lastUnit = unit
		}
	}
	return nil
}

func otherCurrency(cell, earlier string) error {
	return fmt.Errorf("%.40q differs from the currency that the file names earlier (%.40s): convert all prices to one currency", cell, strings.ToUpper(earlier))
}
