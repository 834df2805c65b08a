package decode

import (
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
)

// MaxPage is the maximum number of entries on one page of a listing. The limit matters because the state machine is
// locked while a page is read.
const MaxPage = 1000

// ErrPageToken is returned for a malformed page token.
var ErrPageToken = apierror.Invalid("page_token is not valid; use the next_page_token of the previous response")

// PageSize validates a page_size field. A page size of 0 selects MaxPage.
func PageSize(n uint32) (int, error) {
	if n > MaxPage {
		return 0, apierror.Invalid(fmt.Sprintf("page_size is %d; the maximum is %d", n, MaxPage))
	}
	if n == 0 {
		return MaxPage, nil
	}
	return int(n), nil
}

// Date parses an RFC 3339 timestamp. An empty string gives the zero date.
func Date(field, s string) (lease.Date, error) {
	if s == "" {
		return 0, nil
	}
	t, err := time.Parse(time.RFC3339, s)
	if err != nil {
		return 0, apierror.Invalid(field + " must be a date and time such as 2026-01-31T08:00:00Z")
	}
	return lease.DateOf(t), nil
}

// FormatDate formats a date as RFC 3339. The zero date gives an empty string.
func FormatDate(c lease.Date) string {
	if c == 0 {
		return ""
	}
	return c.Time().Format(time.RFC3339)
}

// Duration converts milliseconds to a duration. Values that would overflow become the maximum duration.
func Duration(ms uint64) time.Duration {
	if ms > math.MaxInt64/uint64(time.Millisecond) {
		return math.MaxInt64
	}
	return time.Duration(ms) * time.Millisecond
}

// Cursor parses a page token. An empty page token selects the first page.
func Cursor(token string) (uint64, error) {
	if token == "" {
		return 0, nil
	}
	cursor, err := strconv.ParseUint(token, 36, 64)
	if err != nil {
		return 0, ErrPageToken
	}
	return cursor, nil
}
