package decode

import (
	"fmt"
	"strconv"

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
