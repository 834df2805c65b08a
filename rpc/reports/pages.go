package reports

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
)

// pagedRequest is a request for one page of records.
type pagedRequest interface {
	historyRequest
	GetPageSize() uint32
	GetPageToken() string
	GetOldestFirst() bool
}

// page collects one page of a listing.
type page[T any] struct {
	history.Listing
	size  int
	items []T
	last  history.Key
	// next is the token of the next page, or empty if this is the last one.
	next string
}

func newPage[T any](r pagedRequest) (*page[T], error) {
	q, err := historyQuery(r)
	if err != nil {
		return nil, err
	}
	p := &page[T]{Listing: history.Listing{Filter: q.Filter, From: q.From, To: q.To, OldestFirst: r.GetOldestFirst()}}
	if p.size, err = decode.PageSize(r.GetPageSize()); err == nil {
		p.After, err = parsePageToken(r.GetPageToken())
	}
	return p, err
}

// add appends a record, or reports that the page is full.
func (p *page[T]) add(key history.Key, item T) bool {
	if len(p.items) == p.size {
		p.next = pageToken(p.last)
		return false
	}
	p.items = append(p.items, item)
	p.last = key
	return true
}

// oldestFirst returns the records in the order in which a page lists them.
func (p *page[T]) oldestFirst() []T {
	if !p.OldestFirst {
		slices.Reverse(p.items)
	}
	return p.items
}

func pageToken(k history.Key) string {
	return strconv.FormatInt(int64(k.Date), 36) + "." + strconv.FormatInt(k.Index, 36) + "." + strconv.FormatInt(k.Number, 36)
}

func parsePageToken(token string) (k history.Key, err error) {
	if token == "" {
		return k, nil
	}
	var numbers [3]int64
	fields := strings.SplitN(token, ".", len(numbers))
	for i, field := range fields {
		if numbers[i], err = strconv.ParseInt(field, 36, 64); err != nil {
			return k, decode.ErrPageToken
		}
	}
	const latestDate = 1 << 48
	if len(fields) != len(numbers) || numbers[0] < 1 || numbers[0] > latestDate || numbers[1] == math.MinInt64 {
		return k, decode.ErrPageToken
	}
	return history.Key{Position: history.Position{Date: lease.Date(numbers[0]), Index: numbers[1]}, Number: numbers[2]}, nil
}
