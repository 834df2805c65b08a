package debuglog

import (
	"strings"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
)

var (
	listStart = lazyregexp.New(`^Server started on \S+ for:`)
	// listEnd matches an empty line or a sentence, such as "EXTERNAL FILTERS are OFF".
	listEnd = lazyregexp.New(`^$|[:"(]| (is|are) `)
)

// listing is the features that a vendor daemon listed at its latest start. They show that an unused feature exists.
type listing struct {
	features []string
	bytes    int
	// open is true while the daemon's next line may continue the list.
	open bool
}

// noteListing reads the line "Server started on HOST for:" and the lines that continue it.
func (r *reader) noteListing(l *line) {
	names := l.message
	list := r.listings[l.vendor]
	if start := listStart.FindStringSubmatch(names); start != nil && (list != nil || len(r.listings) < maxVendors) {
		names = names[len(start[0]):]
		list = &listing{open: true}
		r.listings[strings.Clone(l.vendor)] = list
	} else if list != nil && list.open {
		list.open = !listEnd.MatchString(names)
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
