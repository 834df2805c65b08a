package debuglog

import (
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
)

var (
	listStart = lazyregexp.New(`^Server started on \S+ for:`)
	// listEnd matches an empty line or a sentence, such as "EXTERNAL FILTERS are OFF".
	listEnd = lazyregexp.New(`^$|[:"(]| (is|are) `)
)

// listing is the features that a vendor daemon listed at a start. They show that an unused feature exists from then on.
type listing struct {
	at       millis
	features []string
	bytes    int
	// open is true while the daemon's next line may continue the list.
	open bool
	// previous is the list that this one replaces, or nil. Older lists are not kept.
	previous *listing
}

// before returns the features that were listed just before a time, or nil if they are unknown.
func (list *listing) before(at millis) []string {
	switch {
	case list == nil:
		return nil
	case list.at < at:
		return list.features
	}
	return list.previous.before(at)
}

// replacedAt returns the empty list that follows this one, which may be nil.
func (list *listing) replacedAt(at millis) *listing {
	if list != nil {
		if list.previous != nil && slices.Equal(list.previous.features, list.features) {
			list = list.previous
		}
		list.previous = nil
	}
	return &listing{at: at, open: true, previous: list}
}

// noteListing reads the line "Server started on HOST for:" and the lines that continue it.
func (r *reader) noteListing(l *line, at millis) {
	names := l.message
	list := r.listings[l.vendor]
	if start := listStart().FindStringSubmatch(names); start != nil && (list != nil || len(r.listings) < maxVendors) {
		names = names[len(start[0]):]
		list = list.replacedAt(at)
		r.listings[strings.Clone(l.vendor)] = list
	} else if list != nil && list.open {
		list.open = !listEnd().MatchString(names)
	}
	if list == nil || !list.open {
		return
	}
	for name := range strings.FieldsSeq(names) {
		name = strings.Clone(r.Prefix + name)
		list.bytes += len(name)
		if list.bytes <= history.MaxListedBytes && validNames(name) {
			list.features = append(list.features, name)
		}
	}
}
