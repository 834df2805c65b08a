package decode

import (
	"fmt"
	"strconv"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/lease"
)

// plainPrice has no separators, because "1,200" and "1.200" each mean different numbers in different countries.
var plainPrice = lazyregexp.New(`^\d+(\.\d\d?)?$`)

// PriceText parses a price that a person has typed.
func PriceText(text string) (float64, error) {
	if !plainPrice().MatchString(text) {
		return 0, fmt.Errorf("invalid price %.80q: write a number such as 4000 or 1299.50, with a decimal point, at most two decimal places, no thousands separator and no currency", text)
	}
	price, err := strconv.ParseFloat(text, 64)
	if err != nil || price > lease.MaxPrice {
		return 0, fmt.Errorf("the price %.80s is too high: the limit is %d", text, int64(lease.MaxPrice))
	}
	return price, nil
}
