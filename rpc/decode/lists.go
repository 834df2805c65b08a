package decode

import (
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
)

// MaxPage is the most entries of one page of a listing: each is looked up under the lock of the
// ledger.
const MaxPage = 1000

// ErrPageToken is returned for a page token that no answer gave.
var ErrPageToken = apierror.Invalid("page_token is not one of an earlier answer")

// PageSize reads a page_size, of which 0 means the largest.
func PageSize(n uint32) (int, error) {
	if n > MaxPage {
		return 0, apierror.Invalid(fmt.Sprintf("page_size is %d, at most %d is allowed", n, MaxPage))
	}
	if n == 0 {
		return MaxPage, nil
	}
	return int(n), nil
}

// Date reads what FormatDate prints.
func Date(field, s string) (lease.Calendar, error) {
	if s == "" {
		return 0, nil
	}
	t, err := time.Parse(time.RFC3339, s)
	if err != nil {
		return 0, apierror.Invalid(field + ": want a date and time such as 2026-01-31T08:00:00Z")
	}
	return lease.CalendarOf(t), nil
}

// FormatDate prints a calendar date in RFC 3339, "" for none.
func FormatDate(c lease.Calendar) string {
	if c == 0 {
		return ""
	}
	return c.Time().Format(time.RFC3339)
}
